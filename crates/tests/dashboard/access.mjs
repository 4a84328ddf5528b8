// Journeys through access control on a real cluster, as viewer, operator and administrator.
//
// Owns: the tokens and definitions that they start from. Invariants: each journey sets the mode that it needs and
// changes only definitions of its own, so that any one of them runs alone.

import assert from 'node:assert/strict';
import { button, connect, disconnect, go, publish, reads, seen, subscribe, visit } from './steps.mjs';

/** Markup, quotes and the characters that mean something in an address. */
const MARKUP = '<img src=x onerror=alert(1)> "ü" %2F?';
const TABS = ['mode', 'users', 'users/press-4', 'roles', 'roles/sensor', 'grants', 'topics', 'bans', 'refusals', 'test', 'changes'];
const CHANGING = /^(Add|Edit|Remove|Disable|Enable|Rotate|Switch|Drain|Transfer|Disconnect|Purge|Delete|View|Set)\b/;

const definition = (kind, name, document) => ({ kind, name, document });
const PLANT = [
  definition('role', 'sensor', { rules: ['allow publish plant/%u/#', 'allow subscribe plant/%u/#', 'deny publish plant/%u/firmware'], client_id: '%u-*', messages_per_second: 100 }),
  definition('role', 'monitor', { rules: ['allow subscribe plant/#', 'deny subscribe plant/+/firmware'], wide: true }),
  definition('role', 'status', { rules: ['allow subscribe status/#'] }),
  definition('grant', 'everyone', { roles: ['status'] }),
  definition('topic', 'plant/+/state', { qos_max: 1, payload_max: '4KiB', require: ['version'], dead_letter: 'rejected/state' }),
  definition('ban', 'network:192.0.2.0/24', { reason: 'the old test rig', until: '2099-01-31T12:00:00Z' }),
  ...Array.from({ length: 120 }, (_, index) => definition('user', `sensor-${String(index).padStart(3, '0')}`, { roles: ['sensor'], disabled: index === 2 })),
];

/** Asks the node as another administrator would, beside the page. */
async function call(base, token, method, path, body) {
  const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) };
  const response = await fetch(new URL(path, base), { method, headers, body: body && JSON.stringify(body) });
  const answer = await response.json();
  assert.ok(response.ok, `${method} ${path}: ${JSON.stringify(answer)}`);
  return answer;
}

async function furnish(base) {
  const tokens = {};
  for (const [name, role] of [['ada', 'admin'], ['grace', 'admin'], ['otto', 'operator'], ['vera', 'viewer']]) {
    tokens[name] = (await call(base, null, 'POST', '/v1/tokens', { name, role })).token;
  }
  await call(base, tokens.grace, 'POST', '/v1/definitions', { definitions: PLANT });
  const { users } = await call(base, tokens.grace, 'POST', '/v1/users', { names: ['press-4'], roles: ['sensor'] });
  return { tokens, secret: users[0].secret };
}

let furnished;

/** The cluster in this mode, and the ways to look at it. */
async function plant({ base, open }, mode) {
  const { tokens, secret } = await (furnished ??= furnish(base));
  const ask = (method, path, body) => call(base, tokens.grace, method, path, body);
  const define = (...definitions) => ask('POST', '/v1/definitions', { definitions });
  await define(definition('policy', 'settings', { mode }));
  const stored = async (kind, name) => (await ask('GET', `/v1/definitions?${new URLSearchParams({ kind, name })}`)).definitions[0]?.document;
  const as = async (name, how) => {
    const page = await open(how);
    await go(page, '#/access');
    if (mode !== 'enforce') await button(page, 'Sign in').click();
    await enterToken(page, tokens[name] ?? name);
    await reads(page.locator('#caller'), ' · ');
    return page;
  };
  return { tokens, secret, ask, define, stored, as };
}

async function enterToken(page, token) {
  await page.getByLabel('Bearer token').fill(token);
  await page.keyboard.press('Enter');
}

/** Presses a button and gives the dialog that it opens. */
async function opened(page, name) {
  await button(page, name).click();
  await seen(page.getByRole('dialog'));
  return page.getByRole('dialog');
}

/** Presses the button of the open dialog, and waits for the notice. */
async function confirmed(page, name, notice) {
  await button(page.getByRole('dialog'), name).click();
  await reads(page.locator('#notices'), notice);
}

async function takeSecret(page) {
  const secret = await page.getByRole('region', { name: 'Secret', exact: true }).textContent();
  await button(page, 'Done').click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  return secret;
}

async function fillLogin(page, user, password) {
  await go(page, '#/client');
  await page.getByLabel('User name').fill(user);
  await page.getByLabel('Password or token').fill(password);
}

async function logIn(page, user, password, expiry = 0) {
  await fillLogin(page, user, password);
  await connect(page, { clientId: `${user}-page`, expiry });
}

async function refusedLogin(page, user, password) {
  await fillLogin(page, user, password);
  await page.waitForFunction(() => document.querySelector('input[name=url]')?.value.startsWith('ws'));
  await button(page, 'Clear log').click();
  await button(page, 'Connect').click();
  await reads(page.locator('.log .problem'), 'bad user name or password (0x86)');
}

/** A session, a retained message and a refusal, for the views that show them. */
async function makeTraffic(page, secret) {
  await logIn(page, 'press-4', secret, 600);
  await subscribe(page, 'plant/press-4/#', 1);
  await page.getByLabel('Retain').check();
  await publish(page, 'plant/press-4/speed', '12', 1);
  await reads(page.locator('.log .message'), 'plant/press-4/speed');
  await publish(page, 'plant/press-4/firmware', 'v2', 1);
  await reads(page.locator('.log .problem'), 'not authorized (0x87)');
}

const changing = (page) => page.locator('main').getByRole('button', { name: CHANGING }).allTextContents();

export const ACCESS = {
  async 'access: an administrator leads an open cluster to enforce'(tools) {
    const { tokens } = await plant(tools, 'open');
    const page = await tools.open();
    await go(page, '#/access');
    await reads(page.locator('.modes [aria-current]'), 'open');
    await reads(page.locator('.modes'), 'Sign in with an administrator’s token first');
    await tools.shoot(page, 'access-open');
    await opened(page, 'Switch to report …');
    await confirmed(page, 'Switch to report', 'Switched to report');

    await go(page, '#/client');
    await connect(page, { clientId: 'unknown-device' });
    await publish(page, 'legacy/reading', '7', 1);
    await reads(page.locator('.log .note'), 'legacy/reading with QoS 1: PUBACK');
    await go(page, '#/access/refusals');
    await reads(page.getByRole('row', { name: /legacy\/reading/ }), /anonymous.*unknown-device.*only reported/);
    await button(page, 'Test publish legacy/reading by anonymous').click();
    await reads(page.getByRole('region', { name: 'Answer' }), /Denied.*do not refuse this yet/);

    await go(page, '#/access');
    await button(page, 'Sign in').click();
    await enterToken(page, `${tokens.ada}x`);
    await seen(page.getByRole('dialog').getByRole('alert'));
    await enterToken(page, tokens.ada);
    await reads(page.locator('#caller'), 'ada · admin');
    await reads(await opened(page, 'Switch to enforce …'), 'anonymous: publish legacy/reading');
    await tools.shoot(page, 'access-to-enforce');
    await confirmed(page, 'Switch to enforce', 'Switched to enforce');
    await reads(page.locator('.modes [aria-current]'), 'enforce');
    await go(page, '#/client');
    await publish(page, 'legacy/reading', '8', 1);
    await reads(page.locator('.log .problem'), 'not authorized (0x87)');
    await go(page, '#/access/changes');
    await reads(page.locator('tbody tr').first(), /ada.*policy/);
    await go(page, '#/access');
    await (await opened(page, 'Edit the answer to MQTT 3')).getByRole('combobox').selectOption({ index: 1 });
    await confirmed(page, 'Save', 'Saved the policy');
    await reads(page.locator('#view'), /enforce.*current mode.*acknowledge and drop/);
    await button(page, 'Forget token').click();
    await seen(page.getByRole('dialog', { name: 'This node requires a token' }));
  },

  async 'access: an administrator adds, rotates, disables and removes a user, who logs in with the test client'(tools) {
    const { as, stored } = await plant(tools, 'enforce');
    const page = await as('ada');
    await go(page, '#/access/users');
    const dialog = await opened(page, 'Add user …');
    await dialog.getByLabel('Names').fill('oven-1');
    await dialog.getByLabel('sensor').check();
    await tools.shoot(page, 'access-add-user');
    await tools.accessible(page, 'adding a user');
    await confirmed(page, 'Add', 'Added the user oven-1');
    await reads(page.getByRole('dialog'), 'it is not shown again');
    await tools.shoot(page, 'access-secret');
    await tools.accessible(page, 'a secret');
    const first = await takeSecret(page);
    const kept = await page.evaluate(() => document.documentElement.outerHTML + JSON.stringify([localStorage, sessionStorage, location.href]));
    assert.ok(first.length >= 20 && !kept.includes(first), 'the page keeps no secret');

    await refusedLogin(page, 'oven-1', 'wrong');
    await logIn(page, 'oven-1', first);
    await go(page, '#/access/users/oven-1');
    await seen(page.getByRole('region', { name: 'Credentials' }).locator('time'));
    await opened(page, 'Rotate …');
    await dialog.getByLabel('Present credentials end').selectOption('now');
    await confirmed(page, 'Rotate', 'has a new credential');
    const second = await takeSecret(page);
    await go(page, '#/client');
    await reads(page.getByRole('status'), 'not connected');
    await refusedLogin(page, 'oven-1', first);
    await logIn(page, 'oven-1', second);

    await go(page, '#/access/users/oven-1');
    await opened(page, 'Disable oven-1');
    await confirmed(page, 'Disable', 'Disabled the user oven-1');
    await go(page, '#/client');
    await reads(page.locator('.log .problem'), 'DISCONNECT: not authorized (0x87)');
    await go(page, '#/access/users/oven-1');
    await opened(page, 'Enable oven-1');
    await confirmed(page, 'Enable', 'Enabled the user oven-1');
    await opened(page, 'Edit roles …');
    await dialog.getByLabel('monitor').check();
    await confirmed(page, 'Save', 'Saved the user oven-1');
    await logIn(page, 'oven-1', second);
    await subscribe(page, 'plant/#', 1);
    await disconnect(page);

    await go(page, '#/access/users/oven-1');
    await opened(page, 'Remove …');
    await confirmed(page, 'Remove', 'Removed the user oven-1');
    await reads(page.locator('#view'), 'There is no user oven-1');
    assert.equal(await stored('user', 'oven-1'), undefined);
  },

  async 'access: an administrator adds several users at once, and one with a password'(tools) {
    const page = await (await plant(tools, 'enforce')).as('ada');
    await go(page, '#/access/users');
    const dialog = await opened(page, 'Add user …');
    await dialog.getByLabel('Names').fill('mill-1\npress-4');
    await button(dialog, 'Add').click();
    await reads(dialog.getByRole('alert'), 'press-4');
    await dialog.getByLabel('Names').fill('mill-1\n\nmill-2\n');
    await confirmed(page, 'Add', 'Added 2 users');
    assert.match(await takeSecret(page), /^mill-1\t\S+\nmill-2\t\S+$/);
    await opened(page, 'Add user …');
    await dialog.getByLabel('Names').fill('miller');
    await dialog.getByLabel('Password').fill('a long chosen password');
    await confirmed(page, 'Add', 'Added the user miller');
    await logIn(page, 'miller', 'a long chosen password');
  },

  async 'access: an administrator edits a role, a grant, a topic rule and a ban, and is shown what is wrong'(tools) {
    const { as, stored } = await plant(tools, 'enforce');
    const page = await as('ada');
    await go(page, '#/access/roles');
    const dialog = await opened(page, 'Add role …');
    await dialog.getByLabel('Name').fill('sensor');
    await button(dialog, 'Add role').click();
    await reads(dialog, 'The role sensor exists already');
    await dialog.getByLabel('Name').fill('guest');
    await dialog.getByLabel('Rules').first().fill('allow subscribe news/#\n\nallow publish news/#/late');
    await dialog.getByLabel('Bytes per second').fill('fast');
    await button(dialog, 'Add role').click();
    await reads(dialog.getByRole('alert'), /Rules, line 3: .*Bytes per second: /);
    assert.equal(await dialog.locator('[aria-invalid]').count(), 2);
    await tools.shoot(page, 'access-problems');
    await tools.accessible(page, 'a form with problems');
    await dialog.getByLabel('Rules').first().fill('allow subscribe news/#');
    await dialog.getByLabel('Bytes per second').fill('64KiB');
    await confirmed(page, 'Add role', 'Added the role guest');
    await opened(page, 'Edit guest');
    await dialog.getByLabel('Bytes per second').fill('');
    await dialog.getByLabel('Subscriptions per session').fill('5');
    await confirmed(page, 'Save', 'Saved the role guest');
    assert.deepEqual(await stored('role', 'guest'), { rules: ['allow subscribe news/#'], subscriptions_max: 5 });

    const grant = async (held) => {
      await go(page, '#/access/grants');
      await (await opened(page, 'Edit anonymous')).getByLabel('guest').setChecked(held);
      await confirmed(page, 'Save', 'Saved the grant to anonymous');
      assert.deepEqual(await stored('grant', 'anonymous'), held ? { roles: ['guest'] } : undefined);
      await go(page, '#/access/roles/guest');
      await opened(page, 'Remove guest');
    };
    await grant(true);
    await button(dialog, 'Remove').click();
    await reads(dialog.getByRole('alert'), 'anonymous');
    await button(dialog, 'Cancel').click();
    await grant(false);
    await confirmed(page, 'Remove', 'Removed the role guest');

    await go(page, '#/access/topics');
    await opened(page, 'Add topic rule …');
    await dialog.getByLabel('Topic filter').fill('news/#');
    await dialog.getByLabel('Highest QoS').selectOption({ index: 2 });
    await dialog.getByLabel('Messages may be retained').uncheck();
    await tools.shoot(page, 'access-add-topic');
    await confirmed(page, 'Add topic rule', 'Added the topic rule news/#');
    await (await opened(page, 'Edit news/#')).getByLabel('Required keys').fill('title');
    await confirmed(page, 'Save', 'Saved the topic rule news/#');
    assert.deepEqual(await stored('topic', 'news/#'), { qos_max: 0, retain: false, require: ['title'] });
    await opened(page, 'Remove news/#');
    await confirmed(page, 'Remove', 'Removed the topic rule news/#');

    await go(page, '#/access/bans');
    await opened(page, 'Add ban …');
    await dialog.getByLabel('Ban by').selectOption('network');
    await dialog.getByLabel('Name, identifier or network').fill('192.0.2.9/24');
    await button(dialog, 'Add ban').click();
    await reads(dialog, 'exists already');
    await dialog.getByLabel('Ban by').selectOption('client identifier');
    await dialog.getByLabel('Name, identifier or network').fill('noisy');
    await dialog.getByLabel('Ends').fill('2099-06-01T08:30');
    await tools.shoot(page, 'access-add-ban');
    await confirmed(page, 'Add ban', 'Added the ban client:noisy');
    await opened(page, 'Edit client:noisy');
    assert.equal(await dialog.getByLabel('Ends').inputValue(), '2099-06-01T08:30');
    await dialog.getByLabel('Reason').fill('floods');
    await confirmed(page, 'Save', 'Saved the ban client:noisy');
    assert.deepEqual(await stored('ban', 'client:noisy'), { until: '2099-06-01T06:30:00Z', reason: 'floods' });
    await opened(page, 'Remove client:noisy');
    await confirmed(page, 'Remove', 'Removed the ban client:noisy');
  },

  async 'access: among many roles, an administrator types the names'(tools) {
    const { as, define, stored } = await plant(tools, 'enforce');
    const many = (document) => Array.from({ length: 40 }, (_, index) => definition('role', `line-${index}`, document));
    await define(...many({}), definition('user', 'typist', { roles: ['line-39'] }));
    const page = await as('ada');
    await go(page, '#/access/users/typist');
    const dialog = await opened(page, 'Edit roles …');
    assert.equal(await dialog.getByRole('textbox').inputValue(), 'line-39');
    await dialog.getByRole('textbox').fill('line-7\nline-77');
    await button(dialog, 'Save').click();
    await reads(dialog.getByRole('alert'), 'line-77');
    await dialog.getByRole('textbox').fill('line-7');
    await confirmed(page, 'Save', 'Saved the user typist');
    assert.deepEqual(await stored('user', 'typist'), { roles: ['line-7'] });
    await define(...many(null), definition('user', 'typist', null));
  },

  async 'access: the second of two administrators is told what the first did, and undoes none of it'(tools) {
    const { as, define, stored } = await plant(tools, 'enforce');
    await define(definition('role', 'shared', { rules: ['allow publish a'] }));
    const page = await as('ada');
    await go(page, '#/access/roles/shared');
    const dialog = await opened(page, 'Edit shared');
    await dialog.getByLabel('Messages per second').fill('10');
    const { revision } = await define(definition('user', 'elsewhere', {}));
    await button(dialog, 'Save').click();
    await reads(dialog.getByRole('alert'), new RegExp(`Revision ${revision}, by grace .*elsewhere.*The role shared is not affected`));
    await define(definition('role', 'shared', { rules: ['allow publish b'] }));
    await button(dialog, 'Save').click();
    await reads(dialog.getByRole('region', { name: 'Current version' }), 'allow publish b');
    assert.deepEqual(await stored('role', 'shared'), { rules: ['allow publish b'] });
    await tools.shoot(page, 'access-conflict');
    await tools.accessible(page, 'a conflict');
    await define(definition('user', 'elsewhere', null));
    await confirmed(page, 'Save', 'Saved the role shared');
    assert.deepEqual(await stored('role', 'shared'), { rules: ['allow publish b'], messages_per_second: 10 });

    await (await opened(page, 'Edit shared')).getByLabel('Messages per second').fill('20');
    await define(definition('role', 'shared', null));
    await button(dialog, 'Save').click();
    await reads(dialog, 'The role shared was removed');
    await button(dialog, 'Save').click();
    await reads(dialog, 'no longer exists');
    assert.equal(await stored('role', 'shared'), undefined);
  },

  async 'access: a viewer sees everything and is offered no change'(tools) {
    const { as, secret } = await plant(tools, 'enforce');
    const page = await as('vera');
    await reads(page.locator('#caller'), 'vera · viewer');
    await makeTraffic(page, secret);
    for (const [hash, text] of [
      ['access/mode', 'current mode'], ['access/users', 'sensor-001'], ['access/users/press-4', 'generated'], ['access/roles', 'deny publish plant/%u/firmware'],
      ['access/roles/sensor', '%u-*'], ['access/grants', 'status'], ['access/topics', 'rejected/state'], ['access/bans', 'the old test rig'],
      ['access/refusals', 'plant/press-4/firmware'], ['access/changes', 'grace'], ['sessions/press-4-page', /plant\/press-4\/#.*allow subscribe plant\/%u\/#/],
      ['retained', 'plant/press-4/speed'], ['nodes/n1', /in service.*Log level/],
    ]) {
      await visit(page, `#/${hash}`);
      await reads(page.locator('#view'), text);
      assert.deepEqual(await changing(page), [], hash);
      assert.doesNotMatch(await page.locator('#view').innerText(), /edit, rotate/, hash);
      if (/users$|sessions|nodes/.test(hash)) await tools.shoot(page, `access-viewer-${hash.split('/').at(-1)}`);
    }
  },

  async 'access: a viewer pages and searches the users, and asks what one may do'(tools) {
    const page = await (await plant(tools, 'enforce')).as('vera');
    await go(page, '#/access/users');
    const search = async (prefix, found) => {
      await page.getByLabel('Name begins with').fill(prefix);
      await button(page, 'Search').click();
      await reads(page.locator('#view'), found);
    };
    await search('nobody', 'No user matches');
    await search('sensor-', '120 matching users');
    assert.equal(await page.locator('tbody tr').count(), 50);
    for (const first of ['sensor-050', 'sensor-100']) {
      await button(page, 'Next page').click();
      await reads(page.locator('tbody tr').first(), first);
    }
    assert.ok(await button(page, 'Next page').isDisabled());
    await page.getByRole('link', { name: 'sensor-101' }).click();
    await page.getByRole('link', { name: '← All users' }).click();
    await reads(page.locator('.pages'), 'Page 3');

    await go(page, '#/access/test');
    const answer = page.getByRole('region', { name: 'Answer' });
    const test = async (typed, expected) => {
      for (const [label, text] of Object.entries(typed)) await page.getByLabel(label, { exact: true }).fill(text);
      await answer.locator('.verdict').waitFor({ state: 'detached' });
      await button(page, 'Test').click();
      await reads(answer, expected);
    };
    await test({ 'User': 'press-4', 'Client identifier': 'press-4-a', 'Topic or filter': 'plant/press-4/speed' }, /Allowed.*allow publish plant\/%u\/#/);
    await test({ 'Topic or filter': 'plant/press-4/firmware' }, /Denied.*deny publish plant\/%u\/firmware/);
    await test({ 'Topic or filter': 'plant/press-4/state', 'Payload': '{}' }, /Denied.*version.*rejected\/state/);
    await tools.shoot(page, 'access-answer');
    await page.getByLabel('Action').selectOption('connect');
    await test({ 'IP address': '192.0.2.7' }, /Denied.*192\.0\.2\.0\/24/);
  },

  async 'access: an operator may kick, purge and drain, but not change definitions'(tools) {
    const { as, secret } = await plant(tools, 'enforce');
    const page = await as('otto');
    await makeTraffic(page, secret);
    await visit(page, '#/access/users');
    assert.deepEqual(await changing(page), []);
    await go(page, '#/nodes/n2');
    await reads(await opened(page, 'Drain …'), 'This would happen');
    await page.keyboard.press('Escape');
    await go(page, '#/retained');
    await reads(await opened(page, 'View plant/press-4/speed'), '12');
    await page.keyboard.press('Escape');
    await go(page, '#/sessions/press-4-page');
    await opened(page, 'Purge …');
    await confirmed(page, 'Purge press-4-page', 'is gone');
  },

  async 'access: the page follows a token that loses its role, and lets go of one that is removed'(tools) {
    const { as, ask, define } = await plant(tools, 'report');
    const page = await as((await ask('POST', '/v1/tokens', { name: 'temp', role: 'admin' })).token);
    await go(page, '#/access/users');
    await seen(button(page, 'Add user …'));
    await define(definition('token', 'temp', { role: 'viewer' }));
    await button(page, 'Add user …').waitFor({ state: 'hidden' });
    await define(definition('token', 'temp', null));
    await reads(page.getByRole('dialog'), 'refused that token');
    await button(page, 'Continue without a token').click();
    await seen(button(page, 'Sign in'));
  },

  async 'access: markup in names and reasons stays text'(tools) {
    const { as, ask, define } = await plant(tools, 'report');
    const marked = [['role', { rules: [`allow publish ${MARKUP}`] }], ['user', { roles: [MARKUP] }], ['topic', { require: [MARKUP] }]];
    await define(...marked.map(([kind, document]) => definition(kind, MARKUP, document)), definition('ban', `client:${MARKUP}`, { reason: MARKUP }));
    const page = await as((await ask('POST', '/v1/tokens', { name: 'marked', role: 'admin' })).token);
    await go(page, '#/client');
    await connect(page, { clientId: MARKUP });
    for (const tab of ['roles', 'topics', 'bans', 'refusals', 'changes', 'users']) {
      await go(page, `#/access/${tab}`);
      await reads(page.locator('table'), '<img src=x');
      assert.equal(await page.locator('main img').count(), 0, tab);
    }
    await page.getByRole('rowheader').getByRole('link', { name: MARKUP }).click();
    await reads(page.locator('h1'), `User ${MARKUP}`);
    await opened(page, 'Rotate …');
    await confirmed(page, 'Rotate', MARKUP);
    await reads(page.getByRole('dialog'), `The secret of ${MARKUP}`);
    assert.equal(await page.locator('main img, dialog img').count(), 0);
    await define(...marked.map(([kind]) => definition(kind, MARKUP, null)), definition('ban', `client:${MARKUP}`, null));
  },
};

for (const [look, how] of Object.entries({ light: {}, dark: { colours: 'dark' }, 320: { viewport: { width: 320, height: 640 } } })) {
  ACCESS[`access: no tab scrolls sideways or has a serious finding of axe, ${look}`] = async (tools) => {
    const { as, secret } = await plant(tools, 'enforce');
    const page = await as('ada', how);
    await makeTraffic(page, secret);
    for (const tab of TABS) {
      await visit(page, `#/access/${tab}`);
      const [wide, room] = await page.evaluate(() => [document.documentElement.scrollWidth, document.documentElement.clientWidth]);
      assert.ok(wide <= room, `${tab} is ${wide} pixels wide`);
      await tools.shoot(page, `access-${tab.replace('/', '-')}-${look}`);
      await tools.accessible(page, `${tab}, ${look}`);
    }
    await go(page, '#/access/roles');
    const dialog = await opened(page, 'Edit sensor');
    assert.ok(await dialog.evaluate(({ scrollWidth, clientWidth }) => scrollWidth <= clientWidth), 'the form fits');
    await tools.shoot(page, `access-edit-role-${look}`);
    await tools.accessible(page, `editing a role, ${look}`);
  };
}
