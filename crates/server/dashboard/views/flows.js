// @ts-check
// View "Flows": what each flow writes or carries, what waits for it, and why it stands still.
//
// Owns: the panels, pausing and resuming. Does not: define flows, or read their databases; commands do that.
// Invariants: only the answer to the latest question is shown, so a slow one cannot undo a pause on the page.

import { loader } from '../access/listing.js';
import { api } from '../api.js';
import { confirmAction, findingList } from '../dialog.js';
import { badge, button, facts, gauge, h, notice, panel, withCode } from '../dom.js';
import { POLL_MS, every } from '../history.js';
import { UNKNOWN, bytes, count, millis, plural, rate, sentence } from '../text.js';

/** @typedef {import('../api.js').FlowStatus} FlowStatus */

/** The log and the alerts begin to warn at the same level. */
const HIGH_PERCENT = 50;

/** @type {{[state: string]: import('../dom.js').Tone}} */
const TONES = { stopped: 'bad', retrying: 'warn', waiting: 'warn', paused: 'quiet', ending: 'info', running: 'ok' };

/** @type {{[engine: string]: string}} */
const ENGINES = { postgres: 'PostgreSQL', mssql: 'SQL Server' };

/** @type {{[kind: string]: string}} */
const REMOTES = { mqtt: 'the MQTT broker', amqp: 'the AMQP peer', http: 'the webhook', publisher: 'the MQTT broker' };

const EXAMPLE = `[flow.readings]
from = { topics = ["plant/+/temp"] }
to = { postgres = "env:DATABASE_URL", table = "readings" }
columns = { line = "topic:2", value = "json:/value", at = "received" }`;

const code = (/** @type {string} */ text) => h('code', {}, text);
const codes = (/** @type {string[]} */ texts) => texts.flatMap((text, index) => [index > 0 && ', ', code(text)]);

export const title = () => 'Flows';

/**
 * @param {HTMLElement} root
 * @param {string[]} rest
 * @param {AbortSignal} signal
 */
export function open(root, rest, signal) {
  root.className = 'flows';
  root.append(h('p', { class: 'busy' }, 'Loading …'));
  /** @type {() => Promise<void>} */
  const load = loader(root, signal, async () => {
    const { flows } = await api.flows();
    return flows.length === 0 ? [introduction()] : flows.map((flow) => flowPanel(flow, load));
  });
  every(POLL_MS, signal, load);
}

function introduction() {
  return panel('There are no flows', null,
    h('p', {}, 'A flow writes each acknowledged message once into a table in PostgreSQL or SQL Server. To add one:'),
    h('ol', { class: 'steps' },
      h('li', {}, 'Describe it in a file:', h('pre', { class: 'payload' }, EXAMPLE)),
      h('li', {}, 'Create its tables with the SQL that ', code(`quorate flow tables FILE`), ' prints.'),
      h('li', {}, 'Start each node with the connection string in ', code('DATABASE_URL'), '.'),
      h('li', {}, 'Run ', code(`quorate apply FILE`), '.')),
    h('p', { class: 'muted' }, 'The manual has the details: docs/operations/flows.md. A flow can also be a bridge to another system: docs/operations/bridges.md.'));
}

/**
 * @param {FlowStatus} flow
 * @param {() => void} load
 */
function flowPanel(flow, load) {
  const { name, state, reason, backlog } = flow;
  const tone = TONES[state] ?? 'warn';
  const found = findings(flow);
  const isBridge = flow.kind in REMOTES;
  // Not `panel`, whose identifiers are the same for the names `a.b` and `a-b`.
  return h('section', { class: 'panel', 'aria-label': `Flow ${name}`, 'data-key': `flow-${name}` },
    h('div', { class: 'panel-head' }, h('h2', {}, name), badge(tone, state), h('div', { class: 'actions', 'data-needs': 'operator' }, buttons(flow, load))),
    ends(flow),
    reason && h('p', { class: tone === 'bad' || tone === 'warn' ? 'problem' : null }, withCode(sentence(reason))),
    backlog && [gauge('Backlog', backlog.messages, backlog.messages_max, count), gauge('Backlog in bytes', backlog.bytes, backlog.bytes_max, bytes)],
    facts([
      [isBridge || flow.kind === 'archive' ? 'Messages per second' : 'Rows per second', rate(flow.messages_per_second)],
      ...(isBridge ? carried(flow) : []),
      ['Lag', backlog?.messages === 0 ? 'none' : millis(backlog?.lag_ms)],
      ['Dead letters', count(flow.dead_letters)],
      ['Dropped', count(backlog?.dropped)],
      ['Refused', count(backlog?.refused)],
      ['When full', backlog ? (backlog.drops ? 'drops the oldest' : 'refuses publishes') : UNKNOWN],
      ['Worker', flow.node ? ['on ', h('a', { href: `#/nodes/${encodeURIComponent(flow.node)}` }, flow.node)] : 'not connected'],
    ]),
    found.length > 0 && findingList(found));
}

/**
 * From where to where its messages go.
 * @param {FlowStatus} flow
 */
function ends({ kind, target, topics, inbound_topics: inbound }) {
  const remote = REMOTES[kind];
  if (kind === 'archive') return h('p', { class: 'muted' }, 'From ', codes(topics), ' into the archive ', code(target));
  if (kind === 'publisher') return h('p', { class: 'muted' }, `Sends the events of resources to ${remote} `, code(target), '.');
  if (!remote) return h('p', { class: 'muted' }, 'From ', codes(topics), ' into ', code(target), ` in ${ENGINES[kind] ?? kind}`);
  return h('p', { class: 'muted' }, `Bridge with ${remote} `, code(target), '.',
    topics.length > 0 && [' It sends ', ...codes(topics), '.'], inbound.length > 0 && [' It brings ', ...codes(inbound), '.']);
}

/**
 * @param {FlowStatus} flow
 * @returns {[string, string][]}
 */
function carried({ counts }) {
  return [['Sent', count(counts.sent)], ['Received', count(counts.received)], ['Looped', count(counts.looped)]];
}

/**
 * Trouble that the state does not show.
 * @param {FlowStatus} flow
 * @returns {import('../api.js').Finding[]}
 */
function findings({ name, kind, backlog, gap, dead_letters: dead, replica_differences: differences }) {
  const found = [];
  if (gap) {
    found.push({
      message: `The database lost messages that it had confirmed: those after position ${gap.after}, through ${gap.through}.`,
      hint: 'The cluster cannot deliver them again. Only synchronous replication of the database prevents this.',
    });
  }
  if (!backlog) {
    found.push({ message: 'The backlog is not known: the flow’s partition does not answer, or has lost its session.' });
  } else if (backlog.percent >= HIGH_PERCENT) {
    found.push({
      message: backlog.percent >= 100 ? 'The backlog is full.' : `The backlog is at ${backlog.percent} % of its bound.`,
      hint: backlog.drops ? 'A full backlog drops its oldest messages, which are then lost.' : 'A full backlog refuses publishes to the flow’s topics.',
    });
  }
  if (dead) found.push({ message: `The ${kind in REMOTES ? 'cluster' : 'database'} holds ${plural(dead, 'dead letter')}. To see why:`, code: `quorate flow dead list ${name}` });
  if (differences.length > 0) found.push({ message: 'The table on the replica differs from that on the primary.', consequences: differences });
  return found;
}

/**
 * @param {FlowStatus} flow
 * @param {() => void} load
 */
function buttons(flow, load) {
  const { name, state } = flow;
  return [
    (state === 'paused' || state === 'stopped') && button('Resume …', () => resume(flow, load), { 'aria-label': `Resume ${name}` }),
    state !== 'paused' && button('Pause …', () => pause(flow, load), { 'aria-label': `Pause ${name}` }),
  ];
}

/**
 * @param {FlowStatus} flow
 * @param {() => void} load
 */
async function pause({ name, backlog }, load) {
  const then = backlog?.drops ? 'the oldest are dropped and lost' : 'publishes to its topics are refused';
  const answer = await confirmAction({
    title: `Pause the flow ${name}?`,
    text: [
      h('p', {}, 'It stands still until it is resumed. Its messages wait in the backlog, except those of QoS 0, which are dropped.'),
      backlog && h('p', {}, `At ${plural(backlog.messages_max, 'message')} or ${bytes(backlog.bytes_max)}, ${then}.`),
    ],
    label: `Pause ${name}`,
    act: () => api.pauseFlow(name),
  });
  if (answer) notice('ok', `The flow ${name} is paused.`);
  load();
}

/**
 * @param {FlowStatus} flow
 * @param {() => void} load
 */
async function resume({ name, state }, load) {
  const stopped = state === 'stopped';
  const answer = await confirmAction({
    title: `Resume the flow ${name}?`,
    text: stopped ? 'Its worker tries again now. If the cause remains, the flow stops again.' : 'It takes its backlog first, then new messages.',
    label: `Resume ${name}`,
    act: () => api.resumeFlow(name),
  });
  if (answer) notice('ok', stopped ? `The flow ${name} tries again.` : `The flow ${name} is resumed.`);
  load();
}
