// The State tab: an overview of the keys by their ":" prefix, a table for queries, and an editor for the selected value.
import { html, useRef, useState } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { go, pageOf, params, setParams } from './route.js';
import { Empty, Failure, Loading, lazy, own } from './ui.js';
import { count, isLoginKey, number } from './format.js';
import { Pages, useListing } from './listing.js';
import { QueryBar } from './query.js';
import { Handle } from './resize.js';
import { Table, wholeValue } from './table.js';
import { Value } from './value.js';
import { can } from './session.js';

const RecentChanges = lazy(() => import('./history.js'), 'RecentChanges');

const fullPage = 100; // rows or groups
const shortPage = 10; // rows in a group preview
const maxSections = 8; // further groups appear as links

// The query's URL parameters have the same names and formats as in the API.
const queryParams = ['prefix', 'search', 'where', 'sort', 'order', 'offset'];

const folderOf = (prefix = '') => prefix.slice(0, prefix.lastIndexOf(':') + 1);

// inOrder completes a page that was read in descending order, which usually shows the newest keys first. If the page has all
// rows, and their names are words rather than numbers, it shows them in alphabetical order instead.
function inOrder(rows, folder, isComplete) {
  const areWords = isComplete && rows.some(row => !/\d/.test(row.key.slice(folder.length)));
  return areWords ? { rows: [...rows].reverse(), order: 'asc' } : { rows, order: 'desc' };
}

// readRows returns a page of a query's result.
async function readRows(id, query, limit, signal) {
  const order = query.order || (query.sort ? 'asc' : 'desc');
  const page = await apiFetch(object(id, '/state/rows', { ...query, order, limit, fields: true }), { signal });
  const folder = folderOf(query.prefix);
  const table = { ...page, folder, order, sort: query.sort, offset: Number(query.offset || 0) };
  return query.order || query.sort ? table : { ...table, ...inOrder(page.rows, folder, page.rows.length === page.total) };
}

// readOverview returns the groups and the ungrouped keys under a prefix, or null if one table shows the keys better.
async function readOverview(id, prefix, cursor, signal) {
  const list = await apiFetch(object(id, '/state', { prefix, delimiter: ':', order: 'desc', limit: fullPage, cursor }), {
    signal,
  });
  const folder = folderOf(prefix);
  if (!cursor && !list.groups.some(group => !folder || group.count > shortPage)) return null;
  const isComplete = !list.next_cursor && !cursor;
  const keys = Object.keys(list.state).sort().reverse(); // JSON.parse puts integer keys first
  const rows = keys.map(key => ({ key, value: list.state[key], expires_at: own(list.expires_at || {}, key) }));
  const groups = list.groups.map(group => ({ key: group.prefix, count: group.count }));
  return {
    ...inOrder(rows, folder, isComplete),
    groups: inOrder(groups, folder, isComplete).rows,
    folder,
    fields: [wholeValue],
    next_cursor: list.next_cursor,
  };
}

// useKeys is like useListing for the keys under a prefix. It returns the result, and a function that reloads it immediately.
function useKeys(id, prefix = '', read, deps) {
  const [saves, setSaves] = useState(0);
  const affected = event => (event.state || []).filter(c => c.object_id === id && c.key.startsWith(prefix)).map(c => c.key);
  return [useListing(id, read, affected, [prefix, saves, ...deps]), () => setSaves(n => n + 1)];
}

// Keys shows the overview or the result of a query. onOpen opens a key in the editor, and open is the key that is open.
function Keys({ id, query, open, onOpen }) {
  const { prefix } = query;
  const [at, setAt] = useState({}); // the overview's page: { prefix, cursors }
  const cursors = (at.prefix === prefix && at.cursors) || [];
  const isQuery = Object.keys(query).some(name => name !== 'prefix');
  const read = async signal =>
    (!isQuery && (await readOverview(id, prefix, cursors.at(-1), signal))) || readRows(id, query, fullPage, signal);
  const place = JSON.stringify([query, cursors]);
  const [found, reload] = useKeys(id, prefix, read, [place]);
  const { groups, rows, error } = found;
  const failure = error && html`<${Failure} error=${error} reload=${found.reload} />`;
  const table = { id, found, place, open, onOpen, onSaved: reload };
  if (groups) {
    const sections = groups.filter(group => found.folder || !isLoginKey(group.key)).slice(0, maxSections);
    return html`<div class="scroll pad" tabindex="-1">
      ${failure} ${rows.length > 0 && html`<div class="sideways"><${Table} ...${table} /></div>`}
      <${Links} id=${id} folder=${found.folder} groups=${groups.filter(group => !sections.includes(group))} />
      <${Pages} cursors=${cursors} next=${found.next_cursor} onMove=${cursors => setAt({ prefix, cursors })} />
      ${sections.map(
        group =>
          html`<${Section} key=${group.key} id=${id} group=${group} folder=${found.folder} open=${open} onOpen=${onOpen} />`,
      )}
    </div>`;
  }
  if (!rows && !error) return html`<${Loading} />`;
  const isEmpty = found.total === 0 && !error;
  const onSort = (sort, order) => setParams({ sort, order, offset: null }, {});
  return html`<div class="sheet">
    ${(isQuery || found.total > 0) && html`<${QueryBar} id=${id} query=${query} found=${found} />`} ${failure}
    <div class="scroll" tabindex="-1" key=${found.offset}>
      ${isEmpty && html`<${NoKeys} prefix=${prefix} isQuery=${isQuery} />`}
      ${found.total > 0 && html`<${Table} ...${table} onSort=${onSort} />`}
    </div>
    ${rows && html`<${Position} ...${found} />`}
  </div>`;
}

// Position shows the number of rows, and the pagination buttons. A page of large values may have fewer rows than requested.
function Position({ rows, total, offset }) {
  const end = offset + rows.length;
  const isPart = rows.length < total;
  const range = isPart && rows.length > 0 ? `${number(offset + 1)}–${number(end)} of ` : '';
  const button = (label, isEnabled, to) =>
    html`<button aria-label="${label} page" aria-disabled=${!isEnabled}
      onClick=${() => isEnabled && setParams({ offset: Math.max(to, 0) || null }, {})}>${label}</button>`;
  return html`<div class="bar">
    ${isPart && button('Previous', offset > 0, Math.min(offset, total) - fullPage)} ${isPart && button('Next', end < total, end)}
    <span class="quiet" role="status">${range}${count(total, 'row')}</span>
  </div>`;
}

const GroupLink = ({ id, group, folder }) =>
  html`<a href=${pageOf.object(id, 'state', { prefix: group.key })}>${group.key.slice(folder.length, -1) || group.key}</a>
    <small>${count(group.count, 'key')}</small>`;

// Section previews a group.
function Section({ id, group, folder, open, onOpen }) {
  const prefix = group.key;
  const [found, reload] = useKeys(id, prefix, signal => readRows(id, { prefix }, shortPage, signal), []);
  const onSort = (sort, order) => go(pageOf.object(id, 'state', { prefix, ...(sort && { sort }), order }));
  const table = { id, found, open, onOpen, onSort, onSaved: reload };
  return html`<section class="group">
    <h2><${GroupLink} id=${id} group=${group} folder=${folder} /></h2>
    ${found.error && html`<${Failure} error=${found.error} reload=${found.reload} />`}
    ${found.rows ? html`<div class="sideways"><${Table} ...${table} /></div>` : !found.error && html`<${Loading} />`}
    ${found.next_cursor && html`<p class="more"><a href=${pageOf.object(id, 'state', { prefix })}>Show all</a></p>`}
  </section>`;
}

const Links = ({ id, folder, groups }) =>
  groups.length > 0 &&
  html`<ul class="groups">
    ${groups.map(group => html`<li key=${group.key}><${GroupLink} id=${id} group=${group} folder=${folder} /></li>`)}
  </ul>`;

const NoKeys = ({ prefix, isQuery }) =>
  prefix || isQuery
    ? html`<${Empty} title=${isQuery ? 'No rows match this query' : 'No keys match this prefix'} />`
    : html`<${Empty} title="This object has no state yet">
        ${can('deploy') && html`<p>Scripts store data with <code>state.set("key", value)</code>.</p>`}
        <p>Data appears here as soon as it is saved.</p>
      <//>`;

export function State({ id }) {
  const query = Object.fromEntries(queryParams.map(name => [name, params.value.get(name)]).filter(([, value]) => value));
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
  // The first character adds a history entry, so that the back button undoes the search.
  const type = name => event => setParams({ [name]: event.target.value, offset: null }, { replace: !!query[name] });
  return html`<div class="state">
    <div class="bar">
      <input ref=${field} type="search" aria-label="Filter by key prefix" placeholder="Key prefix" value=${query.prefix || ''}
        onInput=${type('prefix')} autocapitalize="none" spellcheck="false" />
      <input type="search" aria-label="Search values" placeholder="Search values" value=${query.search || ''}
        onInput=${type('search')} autocapitalize="none" spellcheck="false" />
      <span class="grow" />
      ${can('write') && html`<button onClick=${() => open(null)}>Add key</button>`}
    </div>
    <div class="two">
      <${Keys} id=${id} query=${query} open=${key} onOpen=${open} />
      ${
        (key || adding) &&
        html`<${Handle} panel="value" label="Resize value editor" right />
          <aside class="panel" aria-label="Value">
            <${Value} key=${key || ''} id=${id} name=${key} focus=${!!opener.current} onClose=${close} />
            ${key && html`<${RecentChanges} key="history ${key}" id=${id} title="History" filter=${{ key }} />`}
          </aside>`
      }
    </div>
  </div>`;
}
