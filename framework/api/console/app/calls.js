// The Calls tab: an object's recent calls, with errors and replay.
import { html, useEffect, useRef, useState } from '../lib/preact.js';
import { apiFetch, object, query } from './api.js';
import { follow, retryCount } from './live.js';
import { pageOf, params, setParams } from './route.js';
import { bytes, clock, count, number, parseError, duration } from './format.js';
import { Failure, Loading, lazy, useLoad } from './ui.js';
import { Chart } from './charts.js';
import { Entry } from './entry.js';
import { JsonText } from './text.js';
import { Fault, toneOf } from './response.js';
import { logOf } from './dryrun.js';
import { replayCall } from './try.js';
import { can } from './session.js';

const RecentChanges = lazy(() => import('./history.js'), 'RecentChanges');

const read = id => Promise.all([apiFetch(object(id, '/calls')), apiFetch('/api/stats?' + query({ object: id }))]);

// useCalls returns [{ calls, stats }, error], and reloads whenever new calls are handled.
function useCalls(id) {
  const [state, setState] = useState([]);
  useEffect(() => {
    let seen; // the last station-wide totals
    let canceled = false;
    const load = () =>
      read(id).then(
        ([{ calls }, stats]) => canceled || setState([{ calls, stats }]),
        error => canceled || setState(([old]) => [old, error]),
      );
    const unfollow = follow(event => {
      const now = event.stats && JSON.stringify(event.stats.total);
      if (event.reset || (now && now !== seen)) load();
      seen = now || seen;
    });
    return () => {
      canceled = true;
      unfollow();
    };
  }, [id, retryCount.value]);
  return state;
}

function Charts({ stats }) {
  const [row] = stats.objects;
  if (!row) return null;
  const since = Date.parse(stats.since);
  return html`<div class="charts">
    <${Chart} title="Errors per minute" tone="err" since=${since} values=${row.errors_by_minute} format=${number} />
    <${Chart} title="Calls per minute" since=${since} values=${row.calls_by_minute} format=${number} />
  </div>`;
}

// Request IDs are not unique, so failed calls use a call ID.
const idOf = call => call.call_id || call.request_id;

// ownerOf returns the ID of the object or instance that handled a call to a script.
const ownerOf = (id, call) => (call.instance ? `${id}:${call.instance}` : id);

const callerOf = call => call.caller_object_id || call.token_name || call.caller;

function Call({ id, call }) {
  const [open, setOpen] = useState(false);
  const fault = call.error && parseError(call.error);
  return html`<tr class=${open ? 'open' : ''}>
      <td><time datetime=${call.started_at} title=${new Date(call.started_at).toLocaleString()}>${clock(call.started_at)}</time></td>
      <th scope="row">
        <button class="link" aria-expanded=${open} onClick=${() => setOpen(!open)}><b>${call.method}</b> ${call.path}</button>
        ${call.instance && html`<a class="instance" href=${pageOf.object(ownerOf(id, call), 'state')}>${ownerOf(id, call)}</a>`}
      </th>
      <td><span class=${toneOf(call.status)}>${call.status}</span></td>
      <td class="num wide">${duration(call.duration_ms)}</td>
      <td class="wide">${callerOf(call)}</td>
      <td class="wide">${call.source_version && 'v' + call.source_version}</td>
      <td class="fill">${fault && html`<${Fault} id=${id} fault=${fault} />`}</td>
      <td class="act">
        ${call.replayed_as && html`<small>replayed</small>`}
        ${call.replay_warning && html`<small class="warn" title=${call.replay_warning}>side effects</small>`}
        ${call.replayable && can('deploy') && html`<button onClick=${() => replayCall(id, call)}>Replay</button>`}
      </td>
    </tr>
    ${open && html`<tr class="inside"><td colspan="8"><${Details} id=${id} call=${call} /></td></tr>`}`;
}

const Values = ({ title, values }) =>
  values &&
  html`<h2>${title}</h2><dl>${Object.entries(values).map(([name, all]) => html`<dt>${name}</dt><dd>${all.join('\n')}</dd>`)}</dl>`;

function RecordedRequest({ call }) {
  const { body, body_type, body_size, uploads = [] } = call;
  return html`${call.query && html`<h2>Query</h2><pre>${call.query}</pre>`}
    ${body_size > 0 && !call.form && html`<h2>Body <small>${bytes(body_size)}${body_type && ', ' + body_type}</small></h2>`}
    ${body && html`<${JsonText} text=${body} />`}
    <${Values} title="Form" values=${call.form} />
    ${uploads.map(u => html`<p>File ${u.name}, ${bytes(u.size)}</p>`)}
    ${call.passed && html`<h2>Passed by the site</h2><${JsonText} text=${JSON.stringify(call.passed)} />`}
    <${Values} title="Headers" values=${call.headers} />`;
}

// Details shows the recorded request, and the call's state changes and log entries.
function Details({ id, call }) {
  const [details, error] = useLoad(async () => {
    const one = call.omitted && (await apiFetch(object(id, '/calls', { request_id: idOf(call) }))).calls[0];
    return { call: one || call, log: await logOf(call.request_id) };
  }, [call.request_id]);
  if (error) return html`<${Failure} error=${error} />`;
  if (!details) return html`<${Loading} />`;
  const { log } = details;
  const { replayed_as, replay_error, replay_warning } = call;
  const entry = e => html`<${Entry} key=${e.entry_id} e=${e} object=${id} small />`;
  return html`<div class="details">
    ${replayed_as && html`<p>This call was replayed. <a href=${pageOf.logs({ request_id: replayed_as })}>View the replay's logs</a></p>`}
    ${replay_warning && html`<p class="warn">${replay_warning}</p>`}
    ${replay_error && html`<p class="quiet">Cannot replay this call: ${replay_error}</p>`}
    <${RecordedRequest} call=${details.call} />
    <${RecentChanges} id=${ownerOf(id, call)} title="State changes" filter=${{ request_id: call.request_id }} />
    <h2>Log</h2>
    ${log.length > 0 && html`<ul class="entries">${log.map(entry)}</ul>`}
    ${!log.length && html`<p class="quiet">This call has no log entries.</p>`}
  </div>`;
}

const isFailed = call => call.status >= 500 || call.code === 'source_invalid';

export function Calls({ id }) {
  const [state, error] = useCalls(id);
  const box = useRef();
  const [shown, setShown] = useState(null);
  const calls = state?.calls;
  // Hold back new calls while the table is hovered or focused, so that rows do not move.
  const isBeingRead = () => box.current?.matches(':hover, :focus-within');
  useEffect(() => {
    if (calls && !isBeingRead()) setShown(calls);
  }, [calls]);
  if (!state) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  const list = shown || calls;
  const failed = list.filter(isFailed);
  const wanted = params.value.get('show') || (failed.length ? 'failed' : 'all');
  const old = new Set(list.map(idOf));
  const fresh = calls.filter(c => !old.has(idOf(c))).length;
  const choice = (name, title) =>
    html`<button aria-pressed=${wanted === name} onClick=${() => setParams({ show: name })}>${title}</button>`;
  return html`<div class="calls scroll">
    <${Charts} stats=${state.stats} />
    <div class="bar">
      <div class="choice">${choice('failed', `Failed ${failed.length}`)}${choice('all', `All ${list.length}`)}</div>
      ${fresh > 0 && html`<button onClick=${() => setShown(calls)}>${count(fresh, 'new call')}</button>`}
    </div>
    <div ref=${box}><${Table} id=${id} calls=${wanted === 'failed' ? failed : list} /></div>
  </div>`;
}

function Table({ id, calls }) {
  if (!calls.length)
    return html`<p class="pad quiet">
      No calls to show. The station keeps the last 100 failed calls and 100 other calls until it restarts.
    </p>`;
  return html`<table class="list">
    <thead>
      <tr>
        <th>Time</th><th>Call</th><th>Status</th><th class="num wide">Duration</th>
        <th class="wide">Caller</th><th class="wide">Version</th><th>Error</th>
        <th><span class="hidden">Actions</span></th>
      </tr>
    </thead>
    <tbody>${calls.map(call => html`<${Call} key=${idOf(call)} id=${id} call=${call} />`)}</tbody>
  </table>`;
}
