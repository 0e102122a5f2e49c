// The overview page: the health summary and the top objects.
import { html, useRef, useState } from '../lib/preact.js';
import { apiFetch, object, query } from './api.js';
import { pageOf } from './route.js';
import { openFind } from './find.js';
import { objects, stats, summary, byID, problemsByID } from './store.js';
import { Chart, Spark } from './charts.js';
import { Name, Time, ago, idOf, moment, number, parseError, duration } from './format.js';
import { Empty, Loading, confirmAction, toast, useLoad } from './ui.js';
import { can, inScope } from './session.js';

const tones = { ok: 'ok', warning: 'warn', critical: 'bad' };

// where returns the page for investigating a problem.
function where({ kind, object_id, advice }) {
  if (!object_id || ['restore', 'conflicts'].includes(kind) || object_id.startsWith('station.internal.')) return pageOf.stations;
  if (kind === 'full') return pageOf.object(object_id, advice.includes('limits.state') ? 'state' : 'files');
  if (['jobs', 'paused_jobs', 'late', 'messages'].includes(kind)) return pageOf.object(object_id, 'jobs');
  const parts = { errors: 'calls', past_errors: 'calls', waiting: 'calls', email: 'log', requests: 'log', load: 'log' };
  return pageOf.object(object_id, parts[kind] || 'code');
}

// ---- health summary ----
const maxProblems = 3; // shown initially, so that the charts stay visible

function HealthSummary() {
  const [all, setAll] = useState(false);
  const { state, message, problems, omitted, notes = [], last_backup } = summary.value;
  const shown = all ? problems : problems.slice(0, maxProblems);
  const more = problems.length - maxProblems + omitted;
  return html`<header class="health ${tones[state]} ${all ? 'all' : ''}">
    <h1>${message}</h1>
    <ul>
      ${shown.map(problem => html`<${Problem} key=${problem.kind + (problem.object_id || problem.station_id)} problem=${problem} />`)}
      ${all && omitted > 0 && html`<li>${number(omitted)} more not shown</li>`}
    </ul>
    ${notes.map(note => html`<p class="remark" key=${note}><small>${note}</small></p>`)}
    ${last_backup && html`<p class="backup"><small>Last good backup: ${ago(new Date(last_backup))}</small></p>`}
    ${
      more > 0 &&
      html`<button class="link more" aria-expanded=${all} onClick=${() => setAll(!all)}>
      ${all ? 'Show less' : `Show ${number(more)} more`}
    </button>`
    }
  </header>`;
}

const showsSince = ({ kind, since }) => since && kind !== 'past_errors' && kind !== 'email';

async function acceptLoss({ object_id, message, advice }) {
  const title = object_id ? `Accept the loss in ${object_id}?` : 'Accept all losses?';
  const text = `${message} ${advice} If you accept the loss, the backups that still have the data will expire.`;
  if (!(await confirmAction(title, text, 'Accept loss'))) return;
  try {
    const accepted = await apiFetch('/api/losses?' + query({ object: object_id }), { method: 'DELETE' });
    toast(accepted.message);
    summary.value = await apiFetch('/health/summary');
  } catch (error) {
    toast(error.message, { isError: true });
  }
}

const Problem = ({ problem }) =>
  html`<li class=${tones[problem.state]}>
    ${problem.kind === 'loss' && can('admin') && html`<button class="link accept" onClick=${() => acceptLoss(problem)}>Accept…</button>`}
    <a href=${where(problem)} title=${problem.message}>${problem.message}</a>${' '}
    ${showsSince(problem) && html`<small>since ${moment(problem.since)}</small>`}
  </li>`;

const latency = ms => (ms ? duration(ms) : '–');

function Charts() {
  const { total, since } = stats.value;
  const common = { since: Date.parse(since) };
  return html`<div class="charts">
    <${Chart} ...${common} title="Errors per minute" tone="err" values=${total.errors_by_minute} format=${number} />
    <${Chart} ...${common} title="Calls per minute" values=${total.calls_by_minute} format=${number} />
    <${Chart} ...${common} title="Latency (p95)" values=${total.p95_ms_by_minute} format=${latency} isDuration />
  </div>`;
}

// ---- top objects ----
const sorts = {
  errors: ['Errors', o => o.errors],
  slow: ['Latency', o => o.p95_ms],
  busy: ['Traffic', o => o.calls],
};
const rows = 12;

// stableOrder keeps the previous order unless an object scores twice as high as the one above it, so rows rarely move.
function stableOrder(list, before, measure) {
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

function TopObjects() {
  const [sort, setSort] = useState('errors');
  const order = useRef({});
  const [other] = useLoad(
    () =>
      sort === 'errors' ? Promise.resolve() : apiFetch('/api/stats?' + query({ sort, limit: rows })).then(a => ({ ...a, sort })),
    [sort, stats.value],
  );
  const list = (sort === 'errors' ? stats.value : other?.sort === sort && other)?.objects;
  if (list) {
    const before = order.current.sort === sort ? order.current.ids : [];
    const sorted = stableOrder(list, before, sorts[sort][1]);
    order.current = { sort, ids: sorted.map(o => o.object_id), shown: sorted.slice(0, rows) };
  }
  return html`<section>
    <header class="row">
      <h2>Objects <small>last hour</small></h2>
      <div class="choice" role="group" aria-label="Sort by">
        ${Object.entries(sorts).map(
          ([name, [title]]) => html`<button key=${name} aria-pressed=${sort === name}
          onClick=${() => setSort(name)}>${title}</button>`,
        )}
      </div>
    </header>
    <table class="list worst">
      <thead>
        <tr>
          <th>Object</th><th class="wide">Calls and errors</th><th class="num">Errors</th><th class="num">Calls</th>
          <th class="num">Latency (p95)</th><th>Last error</th>
        </tr>
      </thead>
      <tbody>${order.current.shown?.map(o => html`<${Row} key=${o.object_id} o=${o} />`)}</tbody>
    </table>
  </section>`;
}

function Row({ o }) {
  const id = o.object_id;
  const isCritical = problemsByID.value.get(id)?.some(r => r.state === 'critical');
  return html`<tr class=${isCritical ? 'failing' : ''}>
    <td><a href=${pageOf.object(id)}><${Name} id=${id} path=${byID.value.get(id)?.path} /></a></td>
    <td class="wide"><${Spark} calls=${o.calls_by_minute} errors=${o.errors_by_minute} /></td>
    <td class="num ${o.errors ? 'err' : ''}" data-unit=${o.errors === 1 ? 'error' : 'errors'}>${number(o.errors)}</td>
    <td class="num" data-unit=${o.calls === 1 ? 'call' : 'calls'}>${number(o.calls)}</td>
    <td class="num wide">${duration(o.p95_ms)}</td>
    <td class="last">${o.last_error_at && html`<${LastError} id=${id} time=${o.last_error_at} />`}</td>
  </tr>`;
}

function LastError({ id, time }) {
  const [entry] = useLoad(
    () => apiFetch(object(id, '/logs', { level: 'error,critical', limit: 1 })).then(a => a.logs[0]),
    [time],
  );
  if (!entry) return html`<small><${Time} t=${time} /></small>`;
  const { path, message, line = entry.line } = parseError(entry.message);
  const script = path ? idOf(path) : id;
  const to =
    line && inScope(script) ? pageOf.object(script, 'code', { line }) : pageOf.object(id, 'log', { level: 'error,critical' });
  return html`<div>
    <a href=${to} title=${entry.message}><span>${message}</span> <small>${line && `line ${line}`}</small></a>
    <small><${Time} t=${time} /></small>
  </div>`;
}

// ---- empty state ----
const maxRecent = 8;

function NoCalls() {
  const recent = [...objects.value].sort((a, b) => (a.changed_at < b.changed_at ? 1 : -1)).slice(0, maxRecent);
  return html`<section class="begin">
    <h2>No calls to show</h2>
    <p class="quiet">Stats cover the last hour and reset when the station restarts. Open an object${can('deploy') && ' to try it'}:</p>
    <ul>
      ${recent.map(
        o => html`<li key=${o.object_id}>
        <a href=${pageOf.object(o.object_id)}><${Name} id=${o.object_id} path=${o.path} /><span>${o.description}</span></a>
      </li>`,
      )}
    </ul>
    ${can('deploy') && html`<p><button onClick=${() => openFind('new')}>Create an object</button></p>`}
  </section>`;
}

export function Overview() {
  const calls = stats.value?.total.calls;
  if (!summary.value || !stats.value || !(calls || objects.value)) return html`<div class="page"><${Loading} /></div>`;
  if (objects.value?.length === 0 && can('deploy'))
    return html`<div class="page"><${Empty} title="This station has no objects yet">
      <p>An object is a script with its own data and its own URL.</p>
      <p><button class="main" onClick=${() => openFind('new')}>Create your first object</button></p>
    <//></div>`;
  return html`<div class="page overview">
    <${HealthSummary} />
    ${calls ? html`<${Charts} /><${TopObjects} />` : html`<${NoCalls} />`}
  </div>`;
}
