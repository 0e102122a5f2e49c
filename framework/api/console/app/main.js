// The layout around every page.
import { html, render, useEffect, useRef } from '../lib/preact.js';
import { connection } from './live.js';
import { path, pageName, pageOf, pages } from './route.js';
import { startStore, stationVersion, station } from './store.js';
import { Toasts, ConfirmDialog, lazy, own } from './ui.js';
import { Handle } from './resize.js';
import { Side, ObjectList } from './side.js';
import { Find, openFind } from './find.js';
import { Overview } from './overview.js';
import { Account } from './account.js';
import { inScope } from './session.js';

const ObjectPage = lazy(() => import('./object.js'), 'ObjectPage');

// The component for each page in route.js.
const components = {
  data: lazy(() => import('./home.js'), 'Home'),
  overview: Overview,
  objects: () => html`<div class="page"><h1 class="hidden">Objects</h1><${ObjectList} /></div>`,
  logs: lazy(() => import('./log.js'), 'Logs'),
  deployments: lazy(() => import('./deployments.js'), 'Deployments'),
  stations: lazy(() => import('./stations.js'), 'Stations'),
  backups: lazy(() => import('./backups.js'), 'Backups'),
  tokens: lazy(() => import('./tokens.js'), 'Tokens'),
  audit: lazy(() => import('./audit.js'), 'Audit'),
  account: Account,
};

const titles = new Map([...pages.map(page => [page.name, page.title]), ['account', 'Account']]);

function Page() {
  const [, id, tab = '', rest] = path.value;
  const name = pageName.value;
  if (name === 'o' && id) return inScope(id) ? html`<${ObjectPage} key=${id} id=${id} tab=${tab} rest=${rest} />` : noAccess;
  if (id || !own(components, name)) return html`<${DeadEnd} title="Page not found" />`;
  return titles.has(name) ? html`<${components[name]} />` : noAccess;
}

const DeadEnd = ({ title }) =>
  html`<div class="page"><h1>${title}</h1><p><a href=${pageOf.home}>Go to the start page</a></p></div>`;

const noAccess = html`<${DeadEnd} title="Your login does not have access to this page" />`;

// Banner warns when the connection is lost or the console is outdated.
function Banner() {
  const first = useRef(); // the station version that served this page
  first.current ??= stationVersion.value;
  if (connection.value === 'lost')
    return html`<div class="banner" role="alert">Cannot reach the station. Showing the last known data. Reconnecting…</div>`;
  if (stationVersion.value && stationVersion.value !== first.current)
    return html`<div class="banner row" role="status">
      <span>The station was updated. Reload to get the latest console.</span>
      <button onClick=${() => location.reload()}>Reload</button>
    </div>`;
  return null;
}

function App() {
  const main = useRef();
  const first = useRef(true);
  const where = path.value.slice(0, 2).join('/');
  const name = station.value?.station_id || 'Station';
  useEffect(() => {
    if (!first.current) main.current.focus({ preventScroll: true }); // so screen readers start at the new page
    first.current = false;
  }, [where]);
  useEffect(() => {
    const [page, id] = path.value;
    document.title = `${page === 'o' ? id : titles.get(pageName.value) || 'Console'} · ${name}`;
  }, [where, name]);
  return html`<a class="skip" href="#main">Skip to content</a>
    <aside><${Side} /><${Handle} panel="side" label="Resize sidebar" max=${480} /></aside>
    <main id="main" ref=${main} tabindex="-1"><${Banner} /><${Page} /></main>
    <${Find} /><${ConfirmDialog} /><${Toasts} />`;
}

addEventListener('keydown', event => {
  if ((event.ctrlKey || event.metaKey) && !event.shiftKey && !event.altKey && event.key.toLowerCase() === 'k') {
    event.preventDefault();
    openFind();
  }
});

// Holding Enter must not repeat a button's action, which may have side effects.
addEventListener('keydown', event => {
  if (event.repeat && event.key === 'Enter' && event.target.closest('button')) event.preventDefault();
});

startStore();
render(html`<${App} />`, document.body);
