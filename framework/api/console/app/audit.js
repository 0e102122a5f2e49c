// The Audit page: who changed code, data, tokens or the cluster. The filter is kept in the URL.
import { html, useState } from '../lib/preact.js';
import { apiFetch, query } from './api.js';
import { Pages } from './listing.js';
import { params, setParams } from './route.js';
import { DayAndTime } from './format.js';
import { Empty, Failure, Loading, useLoad } from './ui.js';

const outcomes = { ok: '', denied: 'err', failed: 'warn', unknown: 'warn' }; // and their tones
const fields = ['actor', 'action', 'object']; // filters that a click in the table sets

export function Audit() {
  const filter = Object.fromEntries(['q', 'outcome', ...fields].map(name => [name, params.value.get(name) || '']));
  const wanted = query(filter);
  const [at, setAt] = useState({}); // { wanted, cursors }
  const cursors = at.wanted === wanted ? at.cursors : [];
  const cursor = cursors.at(-1);
  const [page, error, reload] = useLoad(() => apiFetch('/api/audit?' + query({ ...filter, cursor })), [wanted, cursor]);
  const chip = name =>
    filter[name] &&
    html`<button aria-label="Remove the filter ${name}: ${filter[name]}" onClick=${() => setParams({ [name]: null }, {})}>
      ${name}: ${filter[name]} ×
    </button>`;
  return html`<div class="page audit">
    <h1>Audit trail</h1>
    <div class="row">
      <input type="search" aria-label="Search the audit trail" placeholder="Search" value=${filter.q}
        onInput=${event => setParams({ q: event.target.value })} autocapitalize="none" spellcheck="false" />
      <select aria-label="Outcome" value=${filter.outcome} onChange=${event => setParams({ outcome: event.target.value }, {})}>
        <option value="">All outcomes</option>
        ${Object.keys(outcomes).map(name => html`<option>${name}</option>`)}
      </select>
      ${fields.map(chip)}
      <span class="grow" />
      <button onClick=${reload}>Refresh</button>
    </div>
    ${error && html`<${Failure} error=${error} reload=${reload} />`}
    ${
      page?.missing_stations &&
      html`<p class="banner" role="status">Entries may be missing. These stations did not respond: ${page.missing_stations.join(', ')}.</p>`
    }
    ${page ? html`<${List} entries=${page.entries} isFiltered=${!!wanted} />` : !error && html`<${Loading} />`}
    <${Pages} cursors=${cursors} next=${page?.next_cursor} onMove=${cursors => setAt({ wanted, cursors })} />
  </div>`;
}

function List({ entries, isFiltered }) {
  if (!entries.length) return html`<${Empty} title=${isFiltered ? 'No matching entries' : 'No changes recorded yet'} />`;
  return html`<table class="list">
    <thead><tr><th>Time</th><th>Who</th><th>Action</th><th>Object</th><th>Details</th></tr></thead>
    <tbody>${entries.map(e => html`<${Row} key=${e.entry_id} e=${e} />`)}</tbody>
  </table>`;
}

const Filter = ({ name, value }) =>
  html`<button class="link" title="Filter by this value" onClick=${() => setParams({ [name]: value }, {})}>${value}</button>`;

function Row({ e }) {
  return html`<tr>
    <td><${DayAndTime} t=${e.timestamp} note=" on ${e.station_id}" /></td>
    <td><${Filter} name="actor" value=${e.actor} /> <small>${[e.via, e.client].filter(Boolean).join(', ')}</small></td>
    <td><${Filter} name="action" value=${e.action} /></td>
    <td>${e.object_id && html`<${Filter} name="object" value=${e.object_id} />`}</td>
    <td>
      ${e.target && html`<code>${e.target}</code> `}${e.detail && html`<small>${e.detail}</small> `}
      ${e.outcome !== 'ok' && html`<span class=${outcomes[e.outcome]}>${e.outcome}${e.code && ` (${e.code})`}</span>`}
    </td>
  </tr>`;
}
