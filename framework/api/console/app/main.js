// The frame around every page.
import { html, render, useEffect, useRef } from '../lib/preact.js';
import { connection } from './live.js';
import { path, pageOf } from './route.js';
import { begin, program, station } from './store.js';
import { Notes, Question, later, own } from './ui.js';
import { Handle } from './resize.js';
import { Side, ObjectList } from './side.js';
import { Find, openFind } from './find.js';
import { Overview } from './overview.js';

const ObjectPage = later(() => import('./object.js'), 'ObjectPage');
const Logs = later(() => import('./log.js'), 'Logs');
const Stations = later(() => import('./stations.js'), 'Stations');

const titles = { '': 'Overview', objects: 'Objects', logs: 'Logs', stations: 'Stations' };

function Page() {
  const [page, id, tab = '', rest] = path.value;
  if (page === 'o' && id) return html`<${ObjectPage} key=${id} id=${id} tab=${tab} rest=${rest} />`;
  if (id) return html`<${NoPage} />`;
  switch (page) {
    case '':
      return html`<${Overview} />`;
    case 'objects':
      return html`<div class="page"><h1 class="hidden">Objects</h1><${ObjectList} /></div>`;
    case 'logs':
      return html`<${Logs} />`;
    case 'stations':
      return html`<${Stations} />`;
  }
  return html`<${NoPage} />`;
}

const NoPage = () =>
  html`<div class="page"><h1>There is no such page</h1><p><a href=${pageOf.overview}>Go to the overview</a></p></div>`;

// Banner says above every page what is wrong with the page itself.
function Banner() {
  const first = useRef(); // the program that this page came from
  first.current ??= program.value;
  if (connection.value === 'lost')
    return html`<div class="banner" role="alert">The station does not answer. This page shows what it said last, and tries again.</div>`;
  if (program.value && program.value !== first.current)
    return html`<div class="banner row" role="status">
      <span>The station was updated. Load this page again to use its new console.</span>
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
    if (!first.current) main.current.focus({ preventScroll: true }); // a screen reader begins anew on another page
    first.current = false;
  }, [where]);
  useEffect(() => {
    const [page, id] = path.value;
    document.title = `${page === 'o' ? id : own(titles, page) || 'Console'} · ${name}`;
  }, [where, name]);
  return html`<a class="skip" href="#main">Skip to the page</a>
    <aside><${Side} /><${Handle} panel="side" label="Width of the list of objects" most=${480} /></aside>
    <main id="main" ref=${main} tabindex="-1"><${Banner} /><${Page} /></main>
    <${Find} /><${Question} /><${Notes} />`;
}

addEventListener('keydown', event => {
  if ((event.ctrlKey || event.metaKey) && !event.shiftKey && !event.altKey && event.key.toLowerCase() === 'k') {
    event.preventDefault();
    openFind();
  }
});

// A button is pressed once, however long somebody holds the key: it may send an order.
addEventListener('keydown', event => {
  if (event.repeat && event.key === 'Enter' && event.target.closest('button')) event.preventDefault();
});

begin();
render(html`<${App} />`, document.body);
