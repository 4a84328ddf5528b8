// The warnings of the panel "Sites".

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { warnings } from '../../server/dashboard/sites.js';
import { SITE } from './mock.mjs';

test('sites that work together, and a site that has no standby, have no warning', () => {
  assert.deepEqual(warnings(SITE), []);
  assert.deepEqual(warnings({ ...SITE, partner: null, other: null, arbiter: 'none', is_fencing: false, lag_seconds: null }), []);
});

test('each trouble of a site is one warning', () => {
  for (const [change, wanted] of [
    [{ has_quorum: false }, /no quorum/], [{ role: 'fenced' }, /is fenced/], [{ other: null }, /^Site west cannot be reached/],
    [{ problems: ['the other site has 8 partitions'] }, /^The other site has 8/], [{ lag_seconds: 45 }, /45 s behind/],
    [{ role: 'filling', lag_seconds: 45 }, /being filled/], [{ other: { ...SITE.other, role: 'filling' } }, /being filled/],
    [{ arbiter: 'down' }, /No arbiter/], [{ arbiter: 'none', is_fencing: false }, /No arbiter/], [{ is_fencing: false }, /No arbiter/],
  ]) {
    const found = warnings({ ...SITE, ...change });
    assert.equal(found.length, 1, JSON.stringify(change));
    assert.match(found[0], wanted);
  }
});
