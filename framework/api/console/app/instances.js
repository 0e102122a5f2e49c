// The Instances tab: a script's instances, page by page.
import { html, useState } from '../lib/preact.js';
import { apiFetch, object, query } from './api.js';
import { go, pageOf, params, setParams } from './route.js';
import { bytes, count, number } from './format.js';
import { Empty, Failure, Loading, useLoad } from './ui.js';
import { Pages } from './listing.js';

const pageSize = 100;

export function Instances({ id }) {
  const name = params.value.get('name') || '';
  const [status, , reloadStatus] = useLoad(() => apiFetch(object(id, '/status')).then(s => s.instances), [id]);
  const [round, setRound] = useState(0);
  const refresh = () => {
    reloadStatus();
    setRound(round + 1);
  };
  return html`<div class="files">
    <div class="bar">
      <input type="search" aria-label="Search instances" placeholder="Name starts with" value=${name}
        onInput=${event => setParams({ name: event.target.value })} autocapitalize="none" spellcheck="false" />
      <span class="grow" />
      ${status && html`<span class="quiet">${describe(status)}</span>`}
      <button onClick=${refresh}>Refresh</button>
    </div>
    <div class="two">
      <div class="scroll"><${Rows} key=${name} id=${id} name=${name.toLowerCase()} round=${round} /></div>
    </div>
  </div>`;
}

function describe({ count: n, max, updating, visited, failed }) {
  const update = failed ? `, ${number(failed)} cannot be updated` : updating ? `, ${number(visited)} updated so far` : '';
  return `${number(n)} of at most ${count(max, 'instance')}${update}`;
}

// Rows lists the instances of a script whose names start with name.
export function Rows({ id, name, round, empty }) {
  const [cursors, setCursors] = useState([]);
  const cursor = cursors.at(-1);
  const read = () => apiFetch('/api/objects?' + query({ prefix: `${id}:${name}`, sizes: true, limit: pageSize, cursor }));
  const [page, error, reload] = useLoad(read, [id, cursor, round]);
  if (error) return html`<${Failure} error=${error} reload=${reload} />`;
  if (!page) return html`<${Loading} />`;
  if (!page.count && !cursor && !page.next_cursor)
    return empty || html`<${Empty} title=${name ? 'No instance has such a name' : 'This script has no instances yet'} />`;
  return html`
    <table class="list">
      <thead><tr><th>Instance</th><th class="num">Size</th></tr></thead>
      <tbody>
        ${page.objects.map(
          o => html`<tr key=${o.object_id} onClick=${event => event.target.href || go(pageOf.object(o.object_id, 'state'))}>
            <th scope="row"><a href=${pageOf.object(o.object_id, 'state')}>${o.object_id}</a></th>
            <td class="num">${bytes(o.size)}</td>
          </tr>`,
        )}
      </tbody>
    </table>
    <${Pages} cursors=${cursors} next=${page.next_cursor} onMove=${setCursors} />
  `;
}
