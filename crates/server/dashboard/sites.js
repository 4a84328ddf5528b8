// @ts-check
// The panel "Sites" of a cluster that is one of two sites.
//
// Owns: asking for the site, and what counts as a warning. Does not: change a role; the command line does.

import { api } from './api.js';
import { badge, facts, h, panel, problem, withCode } from './dom.js';
import { POLL_MS, every } from './history.js';
import { bytes, seconds, sentence } from './text.js';

/** @typedef {import('./api.js').SiteState} SiteState */
/** @typedef {import('./dom.js').Tone} Tone */
/** @typedef {{site: SiteState | null, error: unknown}} Known the last answer, and why there is no newer one */

/** A cluster becomes a site only when its nodes restart, so one that is none is asked rarely. */
const NO_SITE_PAUSE_MS = 60_000;
/** As in the alert QuorateSiteLagging. */
const LAG_SECONDS_MAX = 30;
/** The roles in which a site needs a lease. */
const LEASED = ['active', 'switching', 'fenced'];

/** @type {{[role in import('./api.js').SiteRole]: Tone}} */
const TONES = { new: 'quiet', filling: 'warn', standby: 'info', promoting: 'warn', active: 'ok', switching: 'warn', fenced: 'bad' };
/** @type {{[state in SiteState['arbiter']]: [Tone, string]}} */
const ARBITER = { none: ['quiet', 'none'], down: ['bad', 'down'], unbound: ['warn', 'no record of these sites'], up: ['ok', 'up'] };

/**
 * Keeps the result up to date and calls `changed`, until the signal says stop.
 * @param {AbortSignal} signal
 * @param {() => void} changed
 */
export function watchSite(signal, changed) {
  /** @type {Known} */
  const known = { site: null, error: null };
  let askAt = 0;
  every(POLL_MS, signal, async () => {
    if (performance.now() < askAt) return;
    try {
      known.site = await api.site();
      known.error = null;
    } catch (error) {
      known.error = error;
      if (/** @type {{status?: number}} */ (error).status === 404) {
        known.site = null;
        askAt = performance.now() + NO_SITE_PAUSE_MS;
      }
    }
    changed();
  });
  return known;
}

/** @param {Known} known */
export function sitePanel({ site, error }) {
  if (!site) return null;
  const { other, partner } = site;
  const found = warnings(site);
  return panel('Sites', null,
    error ? problem(error) : null,
    facts([
      ['This site', standing(site)],
      ['Other site', other ? standing(other) : partner ?? 'none'],
      partner !== null && ['Link', other ? badge('ok', 'up') : badge('bad', 'down')],
      partner !== null && ['Lag', site.lag_seconds === null ? 'unknown' : `${seconds(site.lag_seconds)}, ${bytes(site.lag_bytes)}`],
      ['Arbiter', badge(...ARBITER[site.arbiter])],
      site.is_fencing && LEASED.includes(site.role) && ['Lease', site.lease_seconds === null ? 'none' : `${seconds(site.lease_seconds)} left`],
      site.role === 'active' && ['Acknowledges', site.acknowledges_both ? 'when both sites have a message' : 'when this site has a message'],
    ]),
    found.length > 0 && h('ul', { class: 'findings' }, found.map((text) => h('li', {}, badge('warn', ''), h('span', {}, withCode(text))))),
    site.next && h('p', { class: 'muted advice' }, 'Next: ', withCode(site.next)));
}

/** @param {NonNullable<SiteState['other']>} site */
function standing({ name, role, term }) {
  return [`${name} `, badge(TONES[role] ?? 'warn', role), ` term ${term}`];
}

/**
 * What needs attention, the most urgent first.
 * @param {SiteState} site
 * @returns {string[]}
 */
export function warnings(site) {
  const { partner, other, lag_seconds: lag } = site;
  return [
    !site.has_quorum && 'This node has no quorum, so these figures may be out of date.',
    site.role === 'fenced' && 'This site is fenced and serves no clients.',
    partner !== null && !other && `Site ${partner} cannot be reached.`,
    ...site.problems.map(sentence),
    [site.role, other?.role].includes('filling') ? 'The standby is being filled and cannot take over yet.'
      : lag !== null && lag > LAG_SECONDS_MAX && `The standby is ${seconds(lag)} behind. A takeover may lose the messages of that time.`,
    partner !== null && (site.arbiter !== 'up' || !site.is_fencing) && "No arbiter fences a promotion, so it rests on the operator's word.",
  ].filter((text) => typeof text === 'string');
}
