// @ts-check
// The definitions of one kind as a table, searched and paged by the node; and the parts that such tables share.
//
// Owns: the search and the page. Invariants: only the answer to the latest question is shown.
// Limits: PAGE definitions in the browser, however many there are.

import { button, field, h, notice, pager, problem, table, update } from '../dom.js';
import { moment, plural, sentence } from '../text.js';
import { access } from './api.js';
import { problemList } from './form.js';

/** Rows of a page; a narrow screen shows each as a block. */
export const PAGE = matchMedia('(max-width: 700px)').matches ? 20 : 50;

/**
 * @typedef {import('../dom.js').Column} Column
 * @typedef {import('./api.js').Definition} Definition
 *
 * @typedef {object} Listing
 * @property {string} kind
 * @property {string} noun
 * @property {string | import('../dom.js').Child[]} about
 * @property {string} searched the label of the search field
 * @property {Column[]} columns their rows are definitions
 * @property {() => Promise<unknown>} add
 * @property {(row: Definition, load: () => void) => HTMLElement[]} actions
 */

/** The last search of each kind, so that the way back finds the same page. @type {Map<string, {prefix: string, pages: (string | undefined)[]}>} */
const searches = new Map();

/**
 * @param {HTMLElement} root
 * @param {AbortSignal} signal
 * @param {Listing} listing
 * @param {string} [wanted] a name to search for
 */
export function openListing(root, signal, { kind, noun, about, searched, columns, add, actions }, wanted) {
  const search = (wanted === undefined && searches.get(kind)) || { prefix: wanted ?? '', pages: [undefined] };
  if (wanted === undefined) searches.set(kind, search);
  const prefix = /** @type {HTMLInputElement} */ (h('input', { type: 'search', name: 'prefix', value: search.prefix, autocomplete: 'off', spellcheck: 'false' }));
  const result = h('div', { class: 'panel', 'aria-live': 'polite' }, h('p', { class: 'busy' }, 'Loading …'));
  const move = (/** @type {(string | undefined)[]} */ pages) => {
    search.pages = pages;
    load();
  };
  /** @type {() => void} */
  const load = loader(result, signal, async () => {
    const page = await access.definitions({ kind, prefix: search.prefix, after: search.pages.at(-1), limit: PAGE });
    return [
      unreadable(page),
      table({
        caption: `${sentence(noun)}s`,
        rows: page.definitions,
        key: ({ name }) => `${kind}-${name}`,
        empty: page.total > 0 ? 'This page is now empty.' : search.prefix ? `No ${noun} matches.` : `There are no ${noun}s.`,
        columns: [...columns, actionColumn((row) => actions(row, load))],
      }),
      page.total > 0 && pager(search.pages, page.next, move, plural(page.total, search.prefix ? `matching ${noun}` : noun)),
    ];
  });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    search.prefix = prefix.value;
    move([undefined]);
  };
  root.append(h('p', { class: 'muted' }, about), h('form', { class: 'toolbar', role: 'search', 'aria-label': `${sentence(noun)}s`, onsubmit },
    field(searched, prefix), h('button', { type: 'submit' }, 'Search'), action(`Add ${noun} …`, add, load, { class: 'primary last' })), result);
  load();
}

/**
 * A function that fills `place` with what `draw` gives, or with its error.
 * @param {HTMLElement} place
 * @param {AbortSignal} signal
 * @param {() => Promise<import('../dom.js').Child[]>} draw
 */
export function loader(place, signal, draw) {
  let latest = 0;
  return async () => {
    latest += 1;
    const asked = latest;
    const content = await draw().catch(problem);
    if (asked === latest && !signal.aborted) update(place, content);
  };
}

/** A button's dialog reads from the node before it opens; a second click in that time must not open another. */
let acting = false;

/**
 * A button for administrators.
 * @param {string} text
 * @param {() => Promise<unknown>} act
 * @param {() => void} load called afterwards, also after a refusal, which may have shown that the view is out of date
 * @param {import('../dom.js').Attributes} [attributes]
 */
export function action(text, act, load, attributes = {}) {
  return button(text, async () => {
    if (acting) return;
    acting = true;
    await act().catch((error) => notice('bad', sentence(error.message)));
    acting = false;
    load();
  }, { 'data-needs': 'admin', ...attributes });
}

/**
 * @param {(row: any) => HTMLElement[]} buttons
 * @returns {Column}
 */
export function actionColumn(buttons) {
  return { name: 'Actions', needs: 'admin', cell: (row) => h('div', { class: 'actions row' }, buttons(row)) };
}

/**
 * The usual two buttons of a row.
 * @param {string} name
 * @param {() => void} load
 * @param {() => Promise<unknown>} edit
 * @param {() => Promise<unknown>} remove
 */
export function editAndRemove(name, load, edit, remove) {
  return [action('Edit …', edit, load, { 'aria-label': `Edit ${name}` }), action('Remove …', remove, load, { class: 'danger', 'aria-label': `Remove ${name}` })];
}

/** @param {import('./api.js').DefinitionPage} page */
export function unreadable({ unreadable: problems = [] }) {
  return problems.length > 0 && problemList('This node cannot read some definitions, and refuses every client.', problems);
}

/**
 * A link to a definition.
 * @param {'users' | 'roles' | 'topics'} tab
 * @param {string} name
 */
export function link(tab, name) {
  return h('a', { class: 'id', href: `#/access/${tab}/${encodeURIComponent(name)}` }, name);
}

/**
 * @param {'roles' | 'topics'} tab
 * @param {string[]} [names]
 */
export function links(tab, names = []) {
  return names.length === 0 ? h('span', { class: 'muted' }, 'none') : h('span', {}, names.flatMap((name, index) => [index > 0 && ', ', link(tab, name)]));
}

/** @param {string} at */
export function time(at) {
  return h('time', { datetime: at, title: at }, moment(at));
}
