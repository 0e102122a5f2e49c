// The Jobs tab: an object's jobs, schedules and recent runs.
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/preact.js';
import { apiFetch, object, send } from './api.js';
import { follow, retryCount } from './live.js';
import { pageOf } from './route.js';
import { Time, ahead, count, isGeneratedID, duration, withoutLocation } from './format.js';
import { Empty, Failure, Loading, toast, confirmAction } from './ui.js';
import { Json } from './text.js';
import { tryJob } from './try.js';
import { can } from './session.js';

// useJobs returns [jobs, error] from /api/objects/{id}/jobs, and reloads on changes.
function useJobs(id) {
  const [state, setState] = useState([]);
  useEffect(() => {
    let canceled = false;
    const load = () =>
      apiFetch(object(id, '/jobs')).then(
        jobs => canceled || setState([jobs]),
        error => canceled || setState(([old]) => [old, error]),
      );
    const unfollow = follow(event => (event.reset || event.jobs?.includes(id)) && load(), { objects: [id] });
    return () => {
      canceled = true;
      unfollow();
    };
  }, [id, retryCount.value]);
  return state;
}

async function manageJob(id, action, name, all) {
  try {
    const { message, run } = await send(object(id, '/jobs'), 'POST', { action, name, all });
    toast(message, { isError: run?.state === 'error' });
  } catch (error) {
    toast(error.message, { isError: true });
  }
}

// once ignores the second click of a double-click, which could land on the next row.
const once = act => event => event.detail < 2 && act();

const Due = ({ t }) => html`<time datetime=${t} title=${new Date(t).toLocaleString()}>${ahead(t)}</time>`;

// titleOf returns a job's name, or its action if the name was generated.
const titleOf = ({ name, action }) => (isGeneratedID(name) ? action : name);

const tones = { failed: 'err', running: 'ok', open: 'ok', waiting: '' };

function Job({ id, job, isSchedule }) {
  const { name, action, state, due, failures, error, payload, queued_messages: queued } = job;
  const title = titleOf(job);
  const [open, setOpen] = useState(false);
  const isFailed = state === 'failed';
  const cancel = async () => {
    if (await confirmAction(`Cancel ${title}?`, 'The job will be deleted. This cannot be undone.', 'Cancel job', 'Keep job'))
      manageJob(id, 'cancel', name);
  };
  const discard = async all => {
    const what = all ? `all ${title}` : `the first of the ${title}`;
    if (
      await confirmAction(`Discard ${what}?`, 'Discarded messages are never delivered. This cannot be undone.', 'Discard', 'Keep')
    )
      manageJob(id, 'cancel', name, all);
  };
  return html`<tr>
      <th scope="row"><button class="link" aria-expanded=${open} onClick=${() => setOpen(!open)}>${title}</button></th>
      <td><span class=${tones[state]}>${isFailed ? 'failed permanently' : state}</span></td>
      <td>${state === 'waiting' && html`<${Due} t=${due} />`}</td>
      <td class="fill">
        ${state === 'open' && title !== action && action}
        ${queued && `${count(queued, 'message')} queued `}
        ${failures > 0 && html`<span class="err">${count(failures, 'failure')}</span> `}${error && withoutLocation(error)}
      </td>
      <td class="act">
        <div class="row end" hidden=${!can('write')}>
          ${can('deploy') && !queued && state !== 'open' && html`<button onClick=${() => tryJob(id, name)}>Try</button>`}
          ${isFailed && html`<button onClick=${once(() => manageJob(id, 'retry', name))}>Retry</button>`}
          ${state === 'waiting' && html`<button onClick=${once(() => manageJob(id, 'run', name))}>Run now</button>`}
          ${state !== 'running' && !isSchedule && !queued && html`<button class="danger" onClick=${cancel}>Cancel</button>`}
          ${queued && html`<button class="danger" onClick=${() => discard(false)}>Discard first</button>`}
          ${queued && html`<button class="danger" onClick=${() => discard(true)}>Discard all</button>`}
        </div>
      </td>
    </tr>
    ${
      open &&
      html`<tr class="inside"><td colspan="5">
        <p class="quiet">${title === name ? action : name}, due ${new Date(due).toLocaleString()}</p>
        ${error && html`<p class="err">${error}</p>`}
        ${payload !== undefined && html`<${Json} value=${payload} />`}
      </td></tr>`
    }`;
}

const Run = ({ run }) =>
  html`<tr>
    <th scope="row">${titleOf(run)}</th>
    <td><span class=${run.error ? 'err' : 'ok'}>${run.error ? 'failed' : 'succeeded'}</span></td>
    <td><${Time} t=${run.started_at} /></td>
    <td class="fill">${run.error && withoutLocation(run.error)}</td>
    <td class="act">${duration(run.duration_ms)} <a href=${pageOf.logs({ request_id: run.request_id })}>Log</a></td>
  </tr>`;

const example = `schedule.after(3600, "remind", { to = "ann" }) -- in a handler: once, in an hour
object.schedules = { { cron = "0 3 * * *", run = "clean" } } -- daily at 03:00`;

export const Jobs = ({ id, meta }) => html`<${List} id=${id} schedules=${(meta.schedules || []).map(nameOf)} />`;

// nameOf returns the job name for a schedule.
const nameOf = ({ every, cron, tz = '', run }) =>
  every ? `every ${every} ${run}` : `${cron} ${tz} ${run}`.trim().replace(/\s+/g, ' ');

const NoJobs = () =>
  html`<${Empty} title="This object has no jobs">
    ${can('deploy') && html`<p>Scripts can run functions later or on a schedule:</p><pre class="example">${example}</pre>`}
  <//>`;

// Stopped explains why jobs are not running, and offers to resume imported jobs.
function Stopped({ id, jobs }) {
  const why = jobs.disabled_reason || (jobs.state === 'stopped' && jobs.error);
  if (!why) return null;
  return html`<div class="banner row">
    <span class="grow">${why}</span>
    ${jobs.state === 'stopped' && can('write') && html`<button onClick=${() => manageJob(id, 'resume')}>Resume jobs</button>`}
  </div>`;
}

function List({ id, schedules }) {
  const [jobs, error] = useJobs(id);
  const box = useRef();
  const hadFocus = useRef(false);
  // A finished job's row is removed, even if it has focus.
  useLayoutEffect(() => {
    if (hadFocus.current && document.activeElement === document.body) box.current.focus();
  }, [jobs]);
  hadFocus.current = !!box.current?.contains(document.activeElement);
  if (!jobs) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  const order = { failed: 0, running: 1, open: 1, waiting: 2 };
  const sorted = [...jobs.jobs].sort((a, b) => order[a.state] - order[b.state] || (a.due < b.due ? -1 : 1));
  const part = (title, isSchedule) => {
    const list = sorted.filter(job => schedules.includes(job.name) === isSchedule);
    return (
      list.length > 0 &&
      html`<${Table} title=${title}>${list.map(job => html`<${Job} key=${job.name} ...${{ id, job, isSchedule }} />`)}<//>`
    );
  };
  return html`<div class="jobs scroll" tabindex="-1" ref=${box}>
    <${Stopped} id=${id} jobs=${jobs} />
    ${!sorted.length && !jobs.recent_runs.length && html`<${NoJobs} />`}
    ${part('Jobs', false)}${part('Schedules', true)}
    ${jobs.jobs_truncated && html`<p class="pad quiet">Only the first 1,000 waiting and the first 1,000 failed jobs are shown.</p>`}
    ${
      jobs.recent_runs.length > 0 &&
      html`<${Table} title="Recent runs">
      ${jobs.recent_runs.map(run => html`<${Run} key=${run.request_id + run.started_at} run=${run} />`)}
    <//>`
    }
  </div>`;
}

const Table = ({ title, children }) =>
  html`<section>
    <h2>${title}</h2>
    <table class="list" aria-label=${title}><tbody>${children}</tbody></table>
  </section>`;
