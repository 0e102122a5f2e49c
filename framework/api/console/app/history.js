// The History tab: the changes to an object's state, with links to undo them. The filter is kept in the URL.
import { html, useState } from '../lib/preact.js';
import { apiFetch, object, query } from './api.js';
import { Differences } from './change.js';
import { DayAndTime } from './format.js';
import { Pages, useListing } from './listing.js';
import { pageOf, params, setParams } from './route.js';
import { can } from './session.js';
import { Empty, Failure, Loading, lazy } from './ui.js';

const Revert = lazy(() => import('./revert.js'), 'Revert');

const fullPage = 100;
const shortPage = 10; // changes shown next to a value or a call

// useChanges is like useListing for a page of the history. filter holds the API's parameters.
function useChanges(id, filter) {
  const isSelected = key => (filter.key ? key === filter.key : key.startsWith(filter.prefix || ''));
  const isFinal = filter.cursor || filter.request_id; // new changes do not affect the page
  const affected = event =>
    isFinal ? [] : (event.state || []).filter(c => c.object_id === id && isSelected(c.key)).map(c => c.key);
  return useListing(id, signal => apiFetch(object(id, '/history', filter), { signal }), affected, [query(filter)]);
}

function noteOf(c) {
  if (c.after_ttl) return 'got a ttl';
  if (c.before_ttl) return 'lost its ttl';
  if (c.before === undefined) return 'created';
  return c.after === undefined ? 'deleted' : '';
}

// Change shows one change. The filter determines which details would only repeat the context.
function Change({ id, c, filter }) {
  const version = c.version && html`<a href="${pageOf.object(id, 'versions')}/${c.version}">version ${c.version}</a>`;
  const author = c.actor || version;
  const notes = [noteOf(c), c.thinned && 'includes later changes'].filter(Boolean).join(', ');
  const canUndo = can('write') && c.request_id && !filter.request_id;
  return html`<li class="change">
    <div class="row">
      ${!filter.key && html`<a class="key" href=${pageOf.object(id, 'state', { key: c.key })}>${c.key}</a>`}
      <small><${DayAndTime} t=${c.timestamp} />${author && html` by ${author}`}${notes && ` · ${notes}`}</small>
      <span class="grow" />
      ${c.request_id && html`<a class="wide" href=${pageOf.logs({ request_id: c.request_id })} title="Request ${c.request_id}">Logs</a>`}
      ${canUndo && html`<a href=${pageOf.undo(id, { request_id: c.request_id })} title="Preview an undo of this request">Undo…</a>`}
    </div>
    <${Differences} name=${c.key} before=${c.before} after=${c.after} />
  </li>`;
}

const List = ({ id, changes, filter }) =>
  html`<ol class="changelist" aria-label="Changes">
    ${changes.map(c => html`<${Change} key="${c.timestamp} ${c.key}" id=${id} c=${c} filter=${filter} />`)}
  </ol>`;

// RecentChanges shows the newest changes of a key or a request. filter is { key } or { request_id }.
export function RecentChanges({ id, title, filter }) {
  const { changes, next_cursor: more, error, reload } = useChanges(id, { ...filter, limit: shortPage });
  if (error) return html`<${Failure} error=${error} reload=${reload} />`;
  if (!changes?.length) return null;
  return html`<section class="recent">
    <div class="row">
      <h2>${title}</h2>
      ${more && html`<a href=${pageOf.object(id, 'history', filter)}>Show all</a>`}
      <span class="grow" />
      ${filter.request_id && can('write') && html`<a class="button" href=${pageOf.undo(id, filter)}>Undo this call…</a>`}
    </div>
    <${List} id=${id} changes=${changes} filter=${filter} />
  </section>`;
}

const labels = { key: 'key', request_id: 'request', version: 'version' }; // filters that links set

function Changes({ id }) {
  const filter = Object.fromEntries(['prefix', ...Object.keys(labels)].map(name => [name, params.value.get(name) || '']));
  const wanted = query(filter);
  const [at, setAt] = useState({}); // { wanted, cursors }
  const cursors = at.wanted === wanted ? at.cursors : [];
  const page = useChanges(id, { ...filter, limit: fullPage, cursor: cursors.at(-1) });
  const noChanges = wanted ? 'No matching changes' : 'No changes recorded';
  const chip = ([name, label]) =>
    filter[name] &&
    html`<button aria-label="Remove the filter ${label}: ${filter[name]}" onClick=${() => setParams({ [name]: null }, {})}>
      <span class="key">${label}: ${filter[name]}</span> ×
    </button>`;
  return html`<div class="history">
    <div class="bar">
      <input type="search" aria-label="Filter by key prefix" placeholder="Key prefix" value=${filter.prefix}
        onInput=${event => setParams({ prefix: event.target.value, key: null })} autocapitalize="none" spellcheck="false" />
      ${Object.entries(labels).map(chip)}
      <span class="grow" />
      ${can('write') && html`<a class="button" href=${pageOf.undo(id, {})}>Undo to an earlier time…</a>`}
    </div>
    <div class="scroll">
      ${page.error && html`<${Failure} error=${page.error} reload=${page.reload} />`}
      ${!page.changes && !page.error && html`<${Loading} />`}
      ${page.changes?.length === 0 && html`<${Empty} title=${page.off ? 'The history is turned off' : noChanges} />`}
      ${page.changes?.length > 0 && html`<${List} id=${id} changes=${page.changes} filter=${filter} />`}
      ${
        page.begins_at &&
        !page.next_cursor &&
        html`<p class="quiet">Changes before ${new Date(page.begins_at).toLocaleString()} may be missing.</p>`
      }
      <${Pages} cursors=${cursors} next=${page.next_cursor} onMove=${cursors => setAt({ wanted, cursors })} />
    </div>
  </div>`;
}

export const History = ({ id, rest }) => (rest === 'undo' ? html`<${Revert} id=${id} />` : html`<${Changes} id=${id} />`);
