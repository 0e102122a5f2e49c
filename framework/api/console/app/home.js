// The Data page, which is the first page for a login that cannot deploy. It links to each object's state and files.
import { html } from '../lib/preact.js';
import { pageOf } from './route.js';
import { failure, objects } from './store.js';
import { openFind } from './find.js';
import { Name } from './format.js';
import { Empty, Failure, Loading } from './ui.js';

const maxRows = 200;

const Row = ({ o }) =>
  html`<tr>
    <th scope="row">
      <a href=${pageOf.object(o.object_id)}><${Name} id=${o.object_id} path=${o.path} /><small>${o.description}</small></a>
    </th>
    <td class="act"><a class="button" href=${pageOf.object(o.object_id, 'files')} aria-label="Files of ${o.object_id}">Files</a></td>
  </tr>`;

function List() {
  const list = objects.value;
  if (!list) return failure.value ? html`<${Failure} error=${failure.value} />` : html`<${Loading} />`;
  if (!list.length)
    return html`<${Empty} title="No objects to show"><p>Your login does not have access to any object yet.</p><//>`;
  return html`<table class="list" aria-label="Objects">
      <tbody>${list.slice(0, maxRows).map(o => html`<${Row} key=${o.object_id} o=${o} />`)}</tbody>
    </table>
    ${list.length > maxRows && html`<p><button onClick=${() => openFind()}>Search all objects</button></p>`}`;
}

export const Home = () => html`<div class="page home"><h1>Data</h1><${List} /></div>`;
