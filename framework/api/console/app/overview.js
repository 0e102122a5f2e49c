// The overview page: the health summary, and the objects with the worst stats.
import { html, useRef, useState } from '../lib/preact.js';
import { ask, object, query } from './api.js';
import { pageOf } from './route.js';
import { openFind } from './find.js';
import { objects, stats, summary, byID, problemsByID } from './store.js';
import { Chart, Spark } from './charts.js';
import { Name, Time, idOf, moment, number, placed, took } from './words.js';
import { Empty, Waiting, useLoad } from './ui.js';

const tones = { ok: 'ok', warning: 'warn', critical: 'bad' };

// where returns the page that helps with a problem.
function where({ kind, object_id }) {
  if (!object_id) return pageOf.stations;
  const parts = { errors: 'calls', past_errors: 'calls', waiting: 'calls', jobs: 'jobs', email: 'log' };
  return pageOf.object(object_id, parts[kind]);
}

// ---- the health summary ----
const maxProblems = 3; // shown at first, so that the charts stay on the screen

function Verdict() {
  const [all, setAll] = useState(false);
  const { state, message, problems, omitted } = summary.value;
  const shown = all ? problems : problems.slice(0, maxProblems);
  const more = problems.length - maxProblems + omitted;
  return html`<header class="verdict ${tones[state]} ${all ? 'all' : ''}">
    <h1>${message}</h1>
    <ul>
      ${shown.map(problem => html`<${Problem} key=${problem.kind + (problem.object_id || problem.station_id)} problem=${problem} />`)}
      ${all && omitted > 0 && html`<li>${number(omitted)} more, which the station does not list</li>`}
    </ul>
    ${more > 0 && html`<button class="link more" aria-expanded=${all} onClick=${() => setAll(!all)}>${all ? 'Show less' : `Show ${number(more)} more`}</button>`}
  </header>`;
}

const saysNoTime = ({ kind, since }) => since && kind !== 'past_errors' && kind !== 'email';

const Problem = ({ problem }) =>
  html`<li class=${tones[problem.state]}>
    <a href=${where(problem)} title=${problem.message}>${problem.message}</a> ${saysNoTime(problem) && html`<small>since ${moment(problem.since)}</small>`}
  </li>`;

const tookIfCalled = ms => (ms ? took(ms) : '–'); // a minute without calls has no duration

function Charts() {
  const { total, since } = stats.value;
  const common = { since: Date.parse(since) };
  return html`<div class="charts">
    <${Chart} ...${common} title="Errors per minute" tone="err" values=${total.errors_by_minute} format=${number} />
    <${Chart} ...${common} title="Calls per minute" values=${total.calls_by_minute} format=${number} />
    <${Chart} ...${common} title="95 % of calls took at most" values=${total.p95_ms_by_minute} format=${tookIfCalled} isDuration />
  </div>`;
}

// ---- objects, the worst first ----
const sorts = {
  errors: ['Errors', o => o.errors],
  slow: ['Slow', o => o.p95_ms],
  busy: ['Busy', o => o.calls],
};
const rows = 12;

// steady sorts objects as they were before, unless one has become twice as bad as the one above it: nobody wants to click a moving row.
function steady(list, before, measure) {
  const place = new Map(before.map((id, i) => [id, i]));
  const sorted = [];
  for (const o of [...list].sort((a, b) => (place.get(a.object_id) ?? Infinity) - (place.get(b.object_id) ?? Infinity) || 0)) {
    const factor = place.has(o.object_id) ? 2 : 1;
    let at = sorted.length;
    while (at > 0 && measure(o) > factor * measure(sorted[at - 1])) at--;
    sorted.splice(at, 0, o);
  }
  return sorted;
}

function Worst() {
  const [sort, setSort] = useState('errors');
  const order = useRef({});
  const [other] = useLoad(
    () => (sort === 'errors' ? Promise.resolve() : ask('/api/stats?' + query({ sort, limit: rows })).then(a => ({ ...a, sort }))),
    [sort, stats.value],
  );
  const list = (sort === 'errors' ? stats.value : other?.sort === sort && other)?.objects;
  if (list) {
    const before = order.current.sort === sort ? order.current.ids : [];
    const sorted = steady(list, before, sorts[sort][1]);
    order.current = { sort, ids: sorted.map(o => o.object_id), shown: sorted.slice(0, rows) };
  }
  return html`<section>
    <header class="row">
      <h2>Objects <small>last hour</small></h2>
      <div class="choice" role="group" aria-label="Sort by">
        ${Object.entries(sorts).map(([name, [title]]) => html`<button key=${name} aria-pressed=${sort === name} onClick=${() => setSort(name)}>${title}</button>`)}
      </div>
    </header>
    <table class="list worst">
      <thead>
        <tr>
          <th>Object</th><th class="wide">Calls and errors</th><th class="num">Errors</th><th class="num">Calls</th>
          <th class="num">95 % took</th><th>Last error</th>
        </tr>
      </thead>
      <tbody>${order.current.shown?.map(o => html`<${Row} key=${o.object_id} o=${o} />`)}</tbody>
    </table>
  </section>`;
}

function Row({ o }) {
  const id = o.object_id;
  const bad = problemsByID.value.get(id)?.some(r => r.state === 'critical');
  return html`<tr class=${bad ? 'failing' : ''}>
    <td><a href=${pageOf.object(id)}><${Name} id=${id} path=${byID.value.get(id)?.path} /></a></td>
    <td class="wide"><${Spark} calls=${o.calls_by_minute} errors=${o.errors_by_minute} /></td>
    <td class="num ${o.errors ? 'err' : ''}" data-unit=${o.errors === 1 ? 'error' : 'errors'}>${number(o.errors)}</td>
    <td class="num" data-unit=${o.calls === 1 ? 'call' : 'calls'}>${number(o.calls)}</td>
    <td class="num wide">${took(o.p95_ms)}</td>
    <td class="last">${o.last_error_at && html`<${LastError} id=${id} time=${o.last_error_at} />`}</td>
  </tr>`;
}

// LastError leads to the line that failed.
function LastError({ id, time }) {
  const [entry] = useLoad(() => ask(object(id, '/logs', { level: 'error,critical', limit: 1 })).then(a => a.logs[0]), [time]);
  if (!entry) return html`<small><${Time} t=${time} /></small>`;
  const { path, message, line = entry.line } = placed(entry.message);
  const to = line ? pageOf.object(path ? idOf(path) : id, '', { line }) : pageOf.object(id, 'log', { level: 'error,critical' });
  return html`<div>
    <a href=${to} title=${entry.message}><span>${message}</span> <small>${line && `line ${line}`}</small></a>
    <small><${Time} t=${time} /></small>
  </div>`;
}

// ---- a station that nobody has called ----
const mostRecent = 8;

function Begin() {
  const recent = [...objects.value].sort((a, b) => (a.changed_at < b.changed_at ? 1 : -1)).slice(0, mostRecent);
  return html`<section class="begin">
    <h2>No calls to show</h2>
    <p class="quiet">Here you see how the calls of the last hour went. A restart forgets them. Open an object and try it:</p>
    <ul>
      ${recent.map(o => html`<li key=${o.object_id}><a href=${pageOf.object(o.object_id)}><${Name} id=${o.object_id} path=${o.path} /><span>${o.description}</span></a></li>`)}
    </ul>
    <p><button onClick=${() => openFind('new')}>Write a new object</button></p>
  </section>`;
}

export function Overview() {
  const calls = stats.value?.total.calls;
  if (!summary.value || !stats.value || !(calls || objects.value)) return html`<div class="page"><${Waiting} /></div>`;
  if (objects.value?.length === 0)
    return html`<div class="page"><${Empty} title="This station has no objects yet">
      <p>An object is a script with its data. It answers at an address of its own.</p>
      <p><button class="main" onClick=${() => openFind('new')}>Write the first one</button></p>
    <//></div>`;
  return html`<div class="page overview">
    <${Verdict} />
    ${calls ? html`<${Charts} /><${Worst} />` : html`<${Begin} />`}
  </div>`;
}
