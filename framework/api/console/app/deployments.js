// The Deployments page: each deployment with its author, versions and diff.
import { html, useState } from '../lib/preact.js';
import { apiFetch, query } from './api.js';
import { Patch } from './diff.js';
import { Time, count } from './format.js';
import { Pages } from './listing.js';
import { pageOf, params } from './route.js';
import { modules, objects, summary, versionOf } from './store.js';
import { Empty, Failure, Loading, useLoad } from './ui.js';

const pageSize = 50;
const maxChanges = 200; // rows; a module can relink thousands of objects

const linkTo = number => '/console/deployments?' + query({ n: number });

// useSourceChanges returns a dependency that changes whenever a deployment may have started or finished.
function useSourceChanges(isUnfinished) {
  const sources = [...(objects.value || []), ...modules.value];
  return [sources.length, sources.reduce((sum, s) => sum + s.version, 0), isUnfinished && summary.value];
}

export function Deployments() {
  const [cursors, setCursors] = useState([]);
  const [isUnfinished, setUnfinished] = useState(false);
  const load = async () => {
    const page = await apiFetch('/api/deployments?' + query({ limit: pageSize, cursor: cursors.at(-1) }));
    setUnfinished(page.deployments.some(d => d.unfinished));
    return page;
  };
  const [page, error, reload] = useLoad(load, [cursors, ...useSourceChanges(isUnfinished)]);
  const chosen = Number(params.value.get('n')) || page?.deployments[0]?.deployment_id;
  return html`<div class="whole deployments">
    <div class="bar"><h1>Deployments</h1></div>
    ${error && html`<${Failure} error=${error} reload=${reload} />`} ${!page && !error && html`<${Loading} />`}
    ${
      page?.deployments.length === 0 &&
      html`<${Empty} title="No deployments yet">
        <p><code>station deploy</code> tests a project's scripts and modules, and releases them together.</p>
      <//>`
    }
    ${
      page?.deployments.length > 0 &&
      html`<div class="versions">
        <ol aria-label="Deployments">
          ${page.deployments.map(d => html`<${Row} key=${d.deployment_id} d=${d} isChosen=${d.deployment_id === chosen} />`)}
          <li><${Pages} cursors=${cursors} next=${page.next_cursor} onMove=${setCursors} /></li>
        </ol>
        <${Details} key=${chosen} number=${chosen} listed=${page.deployments.find(d => d.deployment_id === chosen)} />
      </div>`
    }
  </div>`;
}

const Row = ({ d, isChosen }) =>
  html`<li>
    <a href=${linkTo(d.deployment_id)} aria-current=${isChosen ? 'true' : null}>
      <b>${d.deployment_id}</b>
      <span>${d.message || (d.rolls_back ? `Rollback of deployment ${d.rolls_back}` : 'No message')}</span>
      <small>
        ${d.project && d.project + ', '}${d.unfinished ? 'unfinished, ' : d.rolled_back_by && 'rolled back, '}
        <${Time} t=${d.timestamp} /> by ${d.author}
      </small>
    </a>
  </li>`;

// Details shows a deployment. listed is its record if the current page has it.
function Details({ number, listed }) {
  const url = `/api/deployments/${number}`;
  const [found, error, reload] = useLoad(async () => listed || (await apiFetch(url)).deployment, [listed]);
  const [diff, diffError, reloadDiff] = useLoad(() => apiFetch(url + '/diff'), [listed?.unfinished]);
  const d = listed || found;
  if (!d) return html`<div>${error ? html`<${Failure} error=${error} reload=${reload} />` : html`<${Loading} />`}</div>`;
  const withStatic = Object.keys(d.static).join(', ');
  const other = (text, n) => n && html`<dt>${text}</dt><dd><a href=${linkTo(n)}>deployment ${n}</a></dd>`;
  return html`<div class="scroll" tabindex="0" role="region" aria-label="Deployment ${number}">
    ${d.unfinished && html`<p class="banner" role="status">The station is still switching objects to this release.</p>`}
    <section>
      <h2>Deployment ${number}</h2>
      ${d.message && html`<p>${d.message}</p>`}
      <dl>
        ${d.project && html`<dt>Project</dt><dd>${d.project}</dd>`}
        <dt>Author</dt><dd>${d.author}</dd>
        <dt>Time</dt><dd>${new Date(d.timestamp).toLocaleString()}</dd>
        ${d.commit && html`<dt>Commit</dt><dd>${d.commit}</dd>`} ${other('Rolls back', d.rolls_back)}
        ${other('Rolled back by', d.rolled_back_by)}
        ${withStatic && html`<dt>Static files</dt><dd>changed in ${withStatic}</dd>`}
      </dl>
      <table class="list">
        <thead><tr><th>Source</th><th>Change</th><th>Version before</th><th>Version after</th></tr></thead>
        <tbody>${d.changes.slice(0, maxChanges).map(c => html`<${Change} key=${c.path} c=${c} />`)}</tbody>
      </table>
      ${d.changes.length > maxChanges && html`<p class="quiet">and ${count(d.changes.length - maxChanges, 'more source')}</p>`}
    </section>
    ${diffError && html`<${Failure} error=${diffError} reload=${reloadDiff} />`}
    ${diff === undefined ? !diffError && html`<${Loading} />` : html`<${Patch} text=${diff} />`}
  </div>`;
}

function Change({ c }) {
  const link = n =>
    html`<a href="${pageOf.object(c.object_id, 'versions')}/${n}" aria-label="Version ${n} of ${c.path}">${n}</a>`;
  const version = n => (n && versionOf(c.object_id) ? link(n) : n || '–'); // a pruned source has no page
  return html`<tr>
    <th scope="row">${c.path}</th><td>${c.action}</td><td>${version(c.version_before)}</td><td>${version(c.version_after)}</td>
  </tr>`;
}
