// The state of an object: its keys in groups by what stands before a ":", the newest first, and one of them open beside the others.
import { html, useRef, useState } from '../lib/preact.js';
import { ask, object } from './api.js';
import { pageOf, params, setParams } from './route.js';
import { Empty, Failure, Waiting } from './ui.js';
import { count } from './words.js';
import { Pages, useListing } from './listing.js';
import { Handle } from './resize.js';
import { Table, crossTable, inOrder, mostColumns, tableOf } from './table.js';
import { Value } from './value.js';

const fullPage = 100; // keys or groups
const shortPage = 10; // of a group among others
const mostSections = 8; // groups that are shown with their keys: the others are links

const folderOf = prefix => prefix.slice(0, prefix.lastIndexOf(':') + 1);

// read gives what stands below a prefix: groups with the number of their keys, and a table of the keys that are in none. Small groups are shown
// with their keys.
async function read(id, prefix, { limit, order, cursor }) {
  const fields = { prefix, order: order || 'desc', cursor };
  const list = await ask(object(id, '/state', { ...fields, delimiter: ':', limit }));
  const folder = folderOf(prefix);
  const all = Object.keys(list.state).length + list.groups.reduce((n, g) => n + g.count, 0);
  const isShort = all <= limit;
  if (folder && list.groups.length && (isShort || list.groups.every(g => g.count <= mostColumns))) {
    const { state, next_cursor: next } = await ask(object(id, '/state', { ...fields, limit: all }));
    const table =
      crossTable(folder, state, fields.order) ||
      (isShort && tableOf(folder, inOrder(Object.keys(state), fields.order).names, state));
    if (table) return { folder, groups: [], table, order: fields.order, next };
  }
  const isWhole = !list.next_cursor && !cursor;
  const keys = inOrder(Object.keys(list.state), order, isWhole);
  const counts = new Map(list.groups.map(g => [g.prefix, g]));
  const groups = inOrder([...counts.keys()], order, isWhole).names.map(name => counts.get(name));
  return { folder, groups, table: tableOf(folder, keys.names, list.state), order: keys.order, next: list.next_cursor };
}

// Keys shows what stands below a prefix. If it is short, it is one of several groups, and shows its newest keys.
function Keys({ id, prefix, short, open, onOpen }) {
  const [order, setOrder] = useState(null); // null: as it fits the names
  const [at, setAt] = useState({}); // the cursors of the pages that lead to this one, of a prefix
  const cursors = at.prefix === prefix ? at.cursors : [];
  const setCursors = cursors => setAt({ prefix, cursors });
  const page = { limit: short ? shortPage : fullPage, order, cursor: cursors.at(-1) };
  const concerns = event => (event.state || []).filter(c => c.object_id === id && c.key.startsWith(prefix)).map(c => c.key);
  const found = useListing(id, () => read(id, prefix, page), concerns, [prefix, order, page.cursor]);
  const { groups, table, next, error } = found;
  if (!table) return error ? html`<${Failure} error=${error} again=${found.again} />` : html`<${Waiting} />`;
  if (!short && !groups.length && !table.rows.length && !cursors.length) return html`<${NoKeys} prefix=${prefix} />`;
  const sections = short ? [] : groups.slice(0, mostSections);
  const isPart = !!next || cursors.length > 0;
  const turn = () => {
    setCursors([]);
    setOrder(found.order === 'desc' ? 'asc' : 'desc');
  };
  return html`
    ${error && html`<${Failure} error=${error} again=${found.again} />`}
    ${table.rows.length > 0 && html`<${Table} key=${found.folder} ...${table} found=${found} isPart=${isPart} onTurn=${turn} open=${open} onOpen=${onOpen} />`}
    <${Links} id=${id} folder=${found.folder} groups=${groups.slice(sections.length)} />
    ${isPart && short && html`<p class="more"><a href=${pageOf.object(id, 'state', { prefix })}>Show all</a></p>`}
    ${!short && html`<${Pages} cursors=${cursors} next=${next} onMove=${setCursors} />`}
    ${sections.map(group => html`<${Section} key=${group.prefix} id=${id} group=${group} folder=${found.folder} open=${open} onOpen=${onOpen} />`)}
  `;
}

const nameOf = (group, folder) => group.prefix.slice(folder.length, -1) || group.prefix;

const Section = ({ id, group, folder, open, onOpen }) =>
  html`<section class="group">
    <h2>
      <a href=${pageOf.object(id, 'state', { prefix: group.prefix })}>${nameOf(group, folder)}</a>
      <small>${count(group.count, 'key')}</small>
    </h2>
    <${Keys} id=${id} prefix=${group.prefix} short open=${open} onOpen=${onOpen} />
  </section>`;

// Links leads to groups whose keys are not shown.
const Links = ({ id, folder, groups }) =>
  groups.length > 0 &&
  html`<ul class="groups">
    ${groups.map(
      group => html`<li key=${group.prefix}>
        <a href=${pageOf.object(id, 'state', { prefix: group.prefix })}>${nameOf(group, folder)}</a>
        <small>${count(group.count, 'key')}</small>
      </li>`,
    )}
  </ul>`;

const NoKeys = ({ prefix }) =>
  prefix
    ? html`<${Empty} title="No key begins like this" />`
    : html`<${Empty} title="This object has no state yet">
        <p>Scripts keep data with <code>state.set("key", value)</code>.<br />It appears here as soon as a call has saved it.</p>
      <//>`;

export function State({ id }) {
  const prefix = params.value.get('prefix') || '';
  const key = params.value.get('key');
  const [adding, setAdding] = useState(false);
  const opener = useRef(); // what had the focus before a value was opened
  const field = useRef();
  const open = name => {
    opener.current = document.activeElement;
    setAdding(name === null);
    setParams({ key: name });
  };
  const close = () => {
    setAdding(false);
    setParams({ key: null });
    (opener.current?.isConnected ? opener.current : field.current).focus();
  };
  return html`<div class="state">
    <div class="bar">
      <input ref=${field} type="search" aria-label="Keys that begin with" placeholder="Keys that begin with …" value=${prefix}
        onInput=${e => setParams({ prefix: e.target.value })} autocapitalize="none" spellcheck="false" />
      <span class="grow" />
      <button onClick=${() => open(null)}>Add a key</button>
    </div>
    <div class="two">
      <div class="scroll pad" tabindex="-1"><${Keys} id=${id} prefix=${prefix} open=${key} onOpen=${open} /></div>
      ${
        (key || adding) &&
        html`<${Handle} panel="value" label="Width of the value" right />
          <aside class="panel" aria-label="Value"><${Value} key=${key || ''} id=${id} name=${key} focus=${!!opener.current} onClose=${close} /></aside>`
      }
    </div>
  </div>`;
}
