// The Backups page: the schedule's status, and the backups that the station keeps.
import { html, useEffect, useState } from '../lib/preact.js';
import { apiFetch, query, send } from './api.js';
import { DayAndTime, bytes, count } from './format.js';
import { Restore } from './restore.js';
import { Empty, Failure, Loading, confirmAction, toast, useLoad } from './ui.js';

const tones = { good: 'ok', degraded: 'warn', incomplete: 'warn', damaged: 'err' };
const tasks = { backup: 'Backing up…', verify: 'Verifying the backups…', restore: 'Restoring…' };
const flags = {
  foreign: 'made by another station, or before this station lost its data',
  replaced: 'the data that a restore or a migration replaced, kept for seven days',
  migration: 'saved before a migration that is too large to undo',
  inconsistent: 'messages can be lost or repeated',
};

export function Backups() {
  const [before, setBefore] = useState(null); // the status from before the backup that the user started
  const [status, error, reload] = useLoad(async () => ({ ...(await apiFetch('/api/backups/status')), before }), [before]);
  const [list, listError, reloadList] = useLoad(() => apiFetch('/api/backups'), [status?.running, status?.before]);
  const [selected, select] = useState(null);
  useEffect(() => {
    const timer = (status?.running || status?.continuous) && setTimeout(reload, 1000); // the change stream reports neither
    return () => clearTimeout(timer);
  }, [status]);
  const backUp = async () => {
    if (status.running) return;
    const force = list?.backups.find(b => !b.replaced)?.foreign || null;
    const text = `The newest backup was ${flags.foreign}. You may want to restore it instead. Foreign backups are kept.`;
    if (force && !(await confirmAction('Back up despite a foreign backup?', text, 'Back up anyway'))) return;
    send('/api/backups?' + query({ force }), 'POST').then(setBefore, error => toast(error.message, { isError: true }));
  };
  return html`<div class="page backups">
    <header class="row">
      <h1 class="grow">Backups</h1>
      <a class="button" href="/api/backup" download>Download a backup</a>
      ${status?.scheduled && html`<button class="main" aria-disabled=${!!status.running} onClick=${backUp}>Back up now</button>`}
    </header>
    ${error && html`<${Failure} error=${error} reload=${reload} />`}
    ${status && html`<${Schedule} status=${status} recoverable=${(status.continuous ?? list)?.recoverable} />`}
    ${listError && html`<${Failure} error=${listError} reload=${reloadList} />`}
    ${list?.unreadable?.map(message => html`<p class="warn">${message}</p>`)}
    ${list ? html`<${List} backups=${list.backups} select=${select} />` : !listError && html`<${Loading} />`}
    ${selected && html`<${Restore} backup=${selected} onChange=${reloadList} onClose=${() => select(null)} />`}
  </div>`;
}

// outcome describes the running task, or the result of the backup that the user started.
function outcome({ running, before, last_good: last, backup_error }) {
  if (running || !before) return tasks[running];
  if (backup_error) return 'The backup ended with an error.';
  if (last && last.backup_id !== before.last_good?.backup_id) return `Saved a backup of ${bytes(last.size)}.`;
  return 'The backup did not finish, because the station restarted or another station took over. Try again.';
}

const period = s => (s % 3600 ? `${Math.round(s / 60)} min` : s % 86400 ? `${s / 3600} h` : count(s / 86400, 'day'));

function Lag({ log: { protected: isProtected, lag_seconds: lag, interval_seconds: interval } }) {
  const age = lag < 120 ? `${lag.toFixed(1)} s` : period(lag);
  if (!isProtected) return html`<span class="state err">unprotected</span> for ${age}, until the next backup has finished`;
  return html`<span class="state ${lag > interval + 10 ? 'warn' : 'ok'}">${lag ? `${age} behind` : 'up to date'}</span>`;
}

function Recoverable({ ranges }) {
  return html`${ranges.map(r => html`<div><${DayAndTime} t=${r.from} /> to <${DayAndTime} t=${r.until} /></div>`)}
    <p>A restore uses only a backup. For any other moment, see${' '}
      <a href="/console/docs/how-to/disaster-recovery" target="_self">station recover</a>.</p>`;
}

function Schedule({ status, recoverable }) {
  if (!status.destination)
    return html`<p>No backups are scheduled. To schedule them, add this block to the station's settings and restart it. See${' '}
        <a href="/console/docs/how-to/scheduled-backups" target="_self">the guide to scheduled backups</a>.</p>
      <pre>${'backup {\n  to = "./backups"\n}'}</pre>`;
  const schedule = `every ${period(status.every_seconds)} on ${status.station_id}, kept for ${period(status.keep_seconds)}`;
  return html`<dl>
      <dt>Destination</dt><dd>${status.destination}</dd>
      <dt>Schedule</dt><dd>${status.scheduled ? schedule : 'off, because of no_jobs or a rehearsal'}</dd>
      ${status.continuous && html`<dt>Continuous</dt><dd><${Lag} log=${status.continuous} /></dd>`}
      ${recoverable?.length > 0 && html`<dt>Recoverable</dt><dd><${Recoverable} ranges=${recoverable} /></dd>`}
      <dt>Verified</dt><dd>${status.verified_at ? html`<${DayAndTime} t=${status.verified_at} />` : 'no'}</dd>
    </dl>
    <p role="status">${outcome(status)}</p>
    ${[status.backup_error, status.verify_error].map(message => message && html`<${Failure} error=${{ message }} />`)}`;
}

function List({ backups, select }) {
  if (!backups.length) return html`<${Empty} title="No backups yet" />`;
  const row = b =>
    html`<tr key=${b.backup_id}>
      <th scope="row" id="at-${b.backup_id}"><${DayAndTime} t=${b.timestamp} note=", ${b.backup_id}" /></th>
      <td class="num">${bytes(b.size)}</td>
      <td><span class="state ${tones[b.state]}">${b.state}</span></td>
      <td>${Object.keys(flags).map(flag => b[flag] && html`<p>${flag} <small>(${flags[flag]})</small></p>`)}</td>
      <td class="act">
        <button hidden=${b.state === 'damaged'} aria-describedby="at-${b.backup_id}"
          onClick=${() => select(b)}>Restore an object…</button>
      </td>
    </tr>`;
  return html`<table class="list">
    <thead><tr><th>Time</th><th class="num">Size</th><th>State</th><th>Notes</th><th><span class="hidden">Actions</span></th></tr></thead>
    <tbody>${backups.map(row)}</tbody>
  </table>`;
}
