// The dialog that restores one object from a backup: a preview, a confirmation, the progress and the result.
import { html, useEffect, useRef, useState } from '../lib/preact.js';
import { ApiError, apiFetch, query } from './api.js';
import { DayAndTime, count } from './format.js';
import { pageOf } from './route.js';
import { objects } from './store.js';
import { Dialog, closeDialog, toast, useIsMounted } from './ui.js';

const needsForce = ['past_migration', 'instance_loss', 'degraded_backup']; // error codes

// requestRestore returns the result of a restore or a dry run. It passes each event to onEvent.
async function requestRestore(fields, onEvent) {
  let last = {};
  const onData = event => {
    last = event;
    onEvent?.(event);
  };
  await apiFetch('/api/restore?' + query(fields), { method: 'POST', onData }).catch(error => {
    if (error.status !== 0 || fields.dry_run) throw error;
  });
  if (last.result) return last.result;
  throw new ApiError(0, last.error, 'The connection ended, but the restore may continue. See the audit trail for its outcome.');
}

// onChange is called after each restore, even a failed one.
export function Restore({ backup, onChange, onClose }) {
  const [ids, setIDs] = useState({ object: '', as: '' });
  const [accounts, setAccounts] = useState(null);
  const [{ force, plan, progress, result, error }, setStep] = useState({});
  const isMounted = useIsMounted();
  const isReady = plan && !progress && !error;
  const replace = plan?.objects.some(o => o.replaced) || null;
  const request = (fields, onEvent) => requestRestore({ backup_id: backup.backup_id, ...ids, accounts, ...fields }, onEvent);
  const preview = async force => {
    if (progress) return;
    setStep({ progress: {} });
    try {
      setStep({ force, plan: await request({ force, dry_run: true }) });
    } catch (error) {
      setStep({ error });
    }
  };
  const restore = async discard => {
    const show = step => setStep({ force, plan, ...step });
    show({ progress: {} });
    try {
      show({ result: await request({ force, discard, replace }, progress => show({ progress })) });
      if (!isMounted.current) toast(`Restored ${ids.as || ids.object}.`);
    } catch (error) {
      show({ error });
      if (!isMounted.current) toast(error.message, { isError: true });
    }
    onChange();
  };
  const edit = ({ target }) => {
    setIDs({ ...ids, [target.name]: target.value.trim() });
    setStep({}); // the preview no longer applies
  };
  const toggleAccounts = ({ target }) => {
    setAccounts(target.checked || null);
    setStep({});
  };
  const field = (name, label, more) =>
    html`<label class="field">${label}
      <input name=${name} value=${ids[name]} onInput=${edit} readonly=${!!progress} ...${more}
        autocomplete="off" autocapitalize="none" spellcheck="false" />
    </label>`;
  const override = (label, run) => html`<button type="button" class="danger" onClick=${run}>${label}</button>`;
  const submit = event => {
    event.preventDefault();
    preview();
  };
  const form = html`<form onSubmit=${submit}>
    ${field('object', 'Object ID', { required: true, list: 'ids', placeholder: 'An existing or deleted object' })}
    <datalist id="ids">${objects.value?.map(o => html`<option value=${o.object_id} />`)}</datalist>
    ${field('as', 'New ID for a copy', { placeholder: 'Optional' })}
    <label class="row">
      <input type="checkbox" name="accounts" checked=${!!accounts} onChange=${toggleAccounts} disabled=${!!progress} />
      Restore old accounts and passwords too (--accounts)
    </label>
    <div class="report" role="status">
      ${plan && html`<${Report} report=${plan} />`}
      ${isReady && replace && html`<p>This takes back later changes. The current data is saved first, and kept for seven days.</p>`}
      ${progress && html`<${Progress} ...${progress} />`}
    </div>
    ${error && html`<p class="err" role="alert">${error.message}</p>`}
    ${needsForce.includes(error?.code) && override('Preview with force', () => preview(true))}
    ${error?.code === 'needs_discard' && override('Discard the current data and restore', () => restore(true))}
    <div class="row end">
      <button type="button" onClick=${closeDialog}>Close</button>
      <button class=${isReady ? '' : 'main'} aria-disabled=${!!progress}>Preview</button>
      <button type="button" class="main" aria-disabled=${!isReady} onClick=${() => isReady && restore()}>Restore</button>
    </div>
  </form>`;
  return html`<${Dialog} title="Restore an object" onClose=${onClose}>
    <p>From the backup of <${DayAndTime} t=${backup.timestamp} /></p>
    ${result ? html`<${Result} result=${result} />` : form}
  <//>`;
}

function Progress({ saving, replicating, done, total }) {
  let text = 'Restoring…';
  if (!total) text = 'Checking the backup…';
  if (total && saving) text = 'Saving the current data…';
  if (replicating) text = 'Copying to another station…';
  return html`<label class="field">${text}<progress ...${total > 1 ? { value: done, max: total } : {}} /></label>`;
}

// Report shows a preview, or a result if isDone is set.
function Report({ report: { objects, modules, missing, warnings = [] }, isDone }) {
  const verbs = isDone ? ['Deleted', 'Replaced', 'Created'] : ['This will delete', 'This will replace', 'This will create'];
  const describe = o =>
    html`<p><b>${verbs[o.deleted ? 0 : o.replaced ? 1 : 2]} ${o.object_id}.</b></p>
      ${o.removed && html`<p>It has no script, as in the backup.</p>`}
      ${o.renumbered_by && html`<p>The numbers of the versions that the station lacked were raised by ${o.renumbered_by}.</p>`}
      ${o.withheld_hosts?.map(host => html`<p class="warn">It does not serve ${host}, because it is a copy or the name is in use.</p>`)}
      ${o.notes?.map(note => html`<p class=${note.warning ? 'warn' : ''}>${note.message}</p>`)}
      ${o.paused_jobs && html`<a href=${pageOf.object(o.object_id, 'jobs')}>Resume ${count(o.paused_jobs, 'paused job')}…</a>`}`;
  return html`${objects.map(describe)}
    ${modules.map(m => html`<p>${m.kept ? "Kept this station's module" : 'Restored the module'} ${m.path}.</p>`)}
    ${missing.map(m => html`<p class="warn">The backup lacks data of ${m.name}: ${m.message}</p>`)}
    ${warnings.map(message => html`<p class="warn">${message}</p>`)}`;
}

function Result({ result }) {
  const box = useRef();
  useEffect(() => box.current.focus(), []); // the button was removed
  return html`<div class="report" ref=${box} tabindex="-1">
    <${Report} report=${result} isDone />
    ${result.reverse && html`<p>To reverse this restore, run:</p><pre>${result.reverse}</pre>`}
    <div class="row end"><button onClick=${closeDialog}>Done</button></div>
  </div>`;
}
