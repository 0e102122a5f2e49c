// The State tab: keys grouped by their ":" prefix, and an editor for the selected value.
import { html, useRef, useState } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { pageOf, params, setParams } from './route.js';
import { Empty, Failure, Loading } from './ui.js';
import { count } from './format.js';
import { Pages, useListing } from './listing.js';
import { Handle } from './resize.js';
import { Table, crossTable, inOrder, maxColumns, tableOf } from './table.js';
import { Value } from './value.js';

const fullPage = 100; // keys or groups
const shortPage = 10; // keys in a group preview
const maxSections = 8; // further groups appear as links

const folderOf = prefix => prefix.slice(0, prefix.lastIndexOf(':') + 1);

// read returns the groups and a table of the ungrouped keys under a prefix. Small groups are merged into the table.
async function read(id, prefix, { limit, order, cursor }) {
  const fields = { prefix, order: order || 'desc', cursor };
  const list = await apiFetch(object(id, '/state', { ...fields, delimiter: ':', limit }));
  const folder = folderOf(prefix);
  const all = Object.keys(list.state).length + list.groups.reduce((n, g) => n + g.count, 0);
  const isShort = all <= limit;
  if (folder && list.groups.length && (isShort || list.groups.every(g => g.count <= maxColumns))) {
    const { state, next_cursor: next } = await apiFetch(object(id, '/state', { ...fields, limit: all }));
    const table =
      crossTable(folder, state, fields.order) ||
      (isShort && tableOf(folder, inOrder(Object.keys(state), fields.order).names, state));
    if (table) return { folder, groups: [], table, order: fields.order, next };
  }
  const isComplete = !list.next_cursor && !cursor;
  const keys = inOrder(Object.keys(list.state), order, isComplete);
  const counts = new Map(list.groups.map(g => [g.prefix, g]));
  const groups = inOrder([...counts.keys()], order, isComplete).names.map(name => counts.get(name));
  return { folder, groups, table: tableOf(folder, keys.names, list.state), order: keys.order, next: list.next_cursor };
}

// Keys lists the keys under a prefix. If short is set, it shows only a preview.
function Keys({ id, prefix, short, open, onOpen }) {
  const [order, setOrder] = useState(null); // null: choose from the key names
  const [at, setAt] = useState({}); // { prefix, cursors }
  const cursors = at.prefix === prefix ? at.cursors : [];
  const setCursors = cursors => setAt({ prefix, cursors });
  const page = { limit: short ? shortPage : fullPage, order, cursor: cursors.at(-1) };
  const affected = event => (event.state || []).filter(c => c.object_id === id && c.key.startsWith(prefix)).map(c => c.key);
  const found = useListing(id, () => read(id, prefix, page), affected, [prefix, order, page.cursor]);
  const { groups, table, next, error } = found;
  if (!table) return error ? html`<${Failure} error=${error} reload=${found.reload} />` : html`<${Loading} />`;
  if (!short && !groups.length && !table.rows.length && !cursors.length) return html`<${NoKeys} prefix=${prefix} />`;
  const sections = short ? [] : groups.slice(0, maxSections);
  const isPart = !!next || cursors.length > 0;
  const reverseOrder = () => {
    setCursors([]);
    setOrder(found.order === 'desc' ? 'asc' : 'desc');
  };
  return html`
    ${error && html`<${Failure} error=${error} reload=${found.reload} />`}
    ${
      table.rows.length > 0 &&
      html`<${Table} key=${found.folder} ...${table} found=${found} isPart=${isPart}
      onReverse=${reverseOrder} open=${open} onOpen=${onOpen} />`
    }
    <${Links} id=${id} folder=${found.folder} groups=${groups.slice(sections.length)} />
    ${isPart && short && html`<p class="more"><a href=${pageOf.object(id, 'state', { prefix })}>Show all</a></p>`}
    ${!short && html`<${Pages} cursors=${cursors} next=${next} onMove=${setCursors} />`}
    ${sections.map(
      group => html`<${Section} key=${group.prefix} id=${id} group=${group}
      folder=${found.folder} open=${open} onOpen=${onOpen} />`,
    )}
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
    ? html`<${Empty} title="No keys match this prefix" />`
    : html`<${Empty} title="This object has no state yet">
        <p>Scripts store data with <code>state.set("key", value)</code>.<br />It appears here as soon as it is saved.</p>
      <//>`;

export function State({ id }) {
  const prefix = params.value.get('prefix') || '';
  const key = params.value.get('key');
  const [adding, setAdding] = useState(false);
  const opener = useRef(); // the element to refocus on close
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
      <input ref=${field} type="search" aria-label="Filter by key prefix" placeholder="Filter by key prefix" value=${prefix}
        onInput=${e => setParams({ prefix: e.target.value })} autocapitalize="none" spellcheck="false" />
      <span class="grow" />
      <button onClick=${() => open(null)}>Add key</button>
    </div>
    <div class="two">
      <div class="scroll pad" tabindex="-1"><${Keys} id=${id} prefix=${prefix} open=${key} onOpen=${open} /></div>
      ${
        (key || adding) &&
        html`<${Handle} panel="value" label="Resize value editor" right />
          <aside class="panel" aria-label="Value">
            <${Value} key=${key || ''} id=${id} name=${key} focus=${!!opener.current} onClose=${close} />
          </aside>`
      }
    </div>
  </div>`;
}
