// @ts-check
// Tab "Users": the list, one user with its credentials, and their changes.
//
// Owns: the dialogs of users. Invariants: a secret is in the page only while its dialog is open, and is stored nowhere.

import { openDialog } from '../dialog.js';
import { badge, button, facts, h, notice, panel, problem, table, update } from '../dom.js';
import { count, list, plural } from '../text.js';
import { access } from './api.js';
import { confirm, edit, remove } from './editor.js';
import { choiceInput, formDialog, linesInput, rolesInput, textInput, timeInput, values } from './form.js';
import { action, link, links, loader, openListing, time } from './listing.js';

/** @typedef {import('./api.js').Content} Content */

/** @type {[number, string][]} */
const OVERLAPS = [[0, 'now'], [3600, 'in 1 hour'], [86_400, 'in 1 day'], [604_800, 'in 7 days'], [2_592_000, 'in 30 days']];

const subject = (/** @type {string} */ name) => ({ kind: 'user', name, what: `the user ${name}` });
const state = (/** @type {Content} */ user) => (user.disabled ? badge('bad', 'disabled') : badge('ok', 'enabled'));

/**
 * @param {HTMLElement} root
 * @param {AbortSignal} signal
 * @param {string} [name]
 */
export function openUsers(root, signal, name) {
  if (name !== undefined) return openUser(root, signal, name);
  return openListing(root, signal, {
    kind: 'user',
    noun: 'user',
    about: ['A user has its own roles and those granted to everyone. Open a user to see its credentials',
      h('span', { 'data-needs': 'admin' }, ', or to edit, rotate or remove it'), '.'],
    searched: 'Name begins with',
    columns: [
      { name: 'User', head: true, cell: (row) => link('users', row.name) },
      { name: 'State', cell: (row) => state(row.document) },
      { name: 'Roles', cell: (row) => links('roles', row.document.roles) },
      { name: 'Credentials', number: true, cell: (row) => count(row.document.credentials?.length ?? 0) },
    ],
    add,
    actions: (row, load) => [switchButton(row.name, row.document, load)],
  });
}

/**
 * @param {HTMLElement} root
 * @param {AbortSignal} signal
 * @param {string} name
 */
function openUser(root, signal, name) {
  const content = h('div', {}, h('p', { class: 'busy' }, 'Loading …'));
  /** @type {() => void} */
  const load = loader(content, signal, async () => {
    const [{ document: user }, used] = await Promise.all([access.definition('user', name), access.user(name).then(credentials, problem)]);
    if (!user) return [h('p', { class: 'problem' }, 'There is no user ', h('code', {}, name), '.')];
    return [
      panel('User', h('div', { class: 'actions' },
        action('Edit roles …', () => edit(subject(name), async ({ roles }) => [await rolesInput(roles)]), load),
        switchButton(name, user, load),
        action('Remove …', () => removeUser(name), load, { class: 'danger' })),
      facts([['Name', h('code', {}, name)], ['State', state(user)], ['Roles', links('roles', user.roles)]])),
      panel('Credentials', action('Rotate …', () => rotate(name), load), used),
    ];
  });
  root.append(h('p', {}, h('a', { href: '#/access/users' }, '← All users')), content);
  load();
}

/** @param {{credentials: import('./api.js').Credential[], missing_nodes: string[]}} user */
function credentials({ credentials: rows, missing_nodes: missing }) {
  return h('div', {},
    missing.length > 0 && h('p', { class: 'problem' }, `Logins on ${list(missing)} are not shown: no answer.`),
    table({
      caption: 'Credentials, oldest first',
      rows,
      key: ({ id }) => `credential-${id}`,
      empty: 'This user has no password.',
      columns: [
        { name: 'Identifier', head: true, cell: ({ id }) => h('code', {}, id) },
        { name: 'Scheme', cell: ({ scheme }) => scheme },
        { name: 'Ends', cell: ({ until, ended }) => (until ? [time(until), ' ', ended && badge('quiet', 'ended')] : 'never') },
        { name: 'Last login', cell: ({ last_used: at }) => (at ? time(at) : 'none since the nodes started') },
      ],
    }));
}

/**
 * @param {string} name
 * @param {Content} user
 * @param {() => void} load
 */
function switchButton(name, { disabled = false }, load) {
  const verb = disabled ? 'Enable' : 'Disable';
  const text = disabled
    ? 'Its credentials work again.'
    : 'In mode enforce, its connections are closed and its logins refused. Its sessions and credentials stay.';
  const question = { title: `${verb} the user ${name}?`, text, label: verb, done: `${verb}d the user ${name}` };
  return action(`${verb} …`, () => confirm(subject(name), question, (user) => ({ ...user, disabled: !disabled })), load, { 'aria-label': `${verb} ${name}` });
}

/** @param {string} name */
function removeUser(name) {
  const text = 'Its credentials are deleted, and so are its stored sessions with their queued messages. This cannot be undone.';
  return remove(subject(name), text);
}

/** The inputs for a new credential. */
function credentialInputs() {
  return [
    textInput('password', 'Password', undefined, { type: 'password', autocomplete: 'new-password', note: 'empty: generate a secret (recommended)' }),
    timeInput('until', 'Valid until', undefined),
  ];
}

async function add() {
  const inputs = [linesInput('names', 'Names', [], { required: true, rows: 2, note: 'one on each line' }), await rolesInput(), ...credentialInputs()];
  const act = () => access.addUsers({ names: [], ...values(inputs) });
  const added = await formDialog({ title: 'Add users', inputs, label: 'Add', act });
  if (!added) return;
  notice('ok', `Added ${added.users.length === 1 ? `the user ${added.users[0].name}` : plural(added.users.length, 'user')}.`);
  await showSecrets(added.users);
}

/** @param {string} name */
async function rotate(name) {
  const overlap = choiceInput('overlap_s', 'Present credentials end', 86_400, OVERLAPS, 'In mode enforce, connections that used them are closed then.');
  overlap.element.classList.add('wide');
  const inputs = [overlap, ...credentialInputs()];
  const act = () => access.rotate(name, { overlap_s: 0, ...values(inputs) });
  const rotated = await formDialog({ title: `Give ${name} a new credential`, inputs, label: 'Rotate', act });
  if (!rotated) return;
  notice('ok', `The user ${name} has a new credential.`);
  await showSecrets([rotated]);
}

/** @param {import('./api.js').UserSecret[]} users */
async function showSecrets(users) {
  if (!users[0]?.secret) return;
  const one = users.length === 1;
  const text = one ? users[0].secret : users.map(({ name, secret }) => `${name}\t${secret}`).join('\n');
  await openDialog(one ? `The secret of ${users[0].name}` : `The secrets of ${plural(users.length, 'user')}`, (body, close) => {
    const shown = h('pre', { class: 'payload secret', tabindex: '0', role: 'region', 'aria-label': 'Secret' }, text);
    const said = h('p', { class: 'said', role: 'status' });
    const copy = async () => {
      try {
        await navigator.clipboard.writeText(text);
        update(said, badge('ok', 'Copied.'));
      } catch {
        // Browsers offer the clipboard only to pages from HTTPS or loopback.
        getSelection()?.selectAllChildren(shown);
        update(said, badge('info', 'The browser refused. The text is selected: copy it with the keyboard.'));
      }
    };
    body.append(h('p', {}, h('strong', {}, 'Copy this now: it is not shown again.'), ' A client sends its secret as the MQTT password.'), shown, said,
      h('div', { class: 'dialog-buttons' }, button('Copy', copy, { autofocus: true }), button('Done', () => close(null), { class: 'primary' })));
  }, { fixed: true });
}
