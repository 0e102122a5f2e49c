// Previews an undo as a diff, and applies it or offers alternatives. The selection is kept in the URL.
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/preact.js';
import { apiFetch, object, query, send } from './api.js';
import { Differences } from './change.js';
import { count, number } from './format.js';
import { Pages } from './listing.js';
import { go, pageOf, params } from './route.js';
import { can } from './session.js';
import { Empty, Failure, Loading, useLoad } from './ui.js';

// The URL parameters have the same names and formats as in the API.
const parameters = ['request_id', 'version', 'to', 'with_code', 'prefix', 'field', 'since', 'until', 'skip_conflicts', 'force'];
const repeatable = ['request_id', 'prefix'];

// localTime formats a time for a datetime-local field, which has no time zone.
function localTime(text) {
  const t = new Date(text);
  return isNaN(t) ? '' : new Date(t - t.getTimezoneOffset() * 60e3).toISOString().slice(0, 19);
}

// Narrow is the form for the selection. A preview scans the whole history, so the form does not submit as the user types.
function Narrow({ selection, onEdit, onSubmit }) {
  const form = useRef();
  useLayoutEffect(() => form.current.reset(), [query(selection)]); // links change the selection too
  const submit = event => {
    event.preventDefault();
    const fields = [...event.currentTarget.querySelectorAll('input')].map(({ name, type, value, checked }) => {
      if (type === 'checkbox') return [name, checked ? 'true' : ''];
      if (type !== 'datetime-local' || !value) return [name, value];
      const isUnchanged = +new Date(value) === +new Date(localTime(selection[name])); // the field drops milliseconds
      return [name, isUnchanged ? selection[name] : new Date(value).toISOString()];
    });
    onSubmit({ ...Object.fromEntries(fields), prefix: new FormData(event.currentTarget).getAll('prefix') });
  };
  const text = (name, label, value = selection[name]) =>
    html`<label class="field">${label}
      <input name=${name} defaultValue=${value || ''} autocapitalize="none" spellcheck="false" />
    </label>`;
  const time = (name, label) =>
    html`<label class="field">${label}
      <input name=${name} type="datetime-local" step="1" required=${name === 'to'} defaultValue=${localTime(selection[name])} />
    </label>`;
  const checkbox = (name, label) =>
    html`<label class="row"><input name=${name} type="checkbox" defaultChecked=${selection[name] === 'true'} />${label}</label>`;
  return html`<form ref=${form} onInput=${onEdit} onSubmit=${submit}>
    ${isByTime(selection) && time('to', 'Your local time')}
    ${[...selection.prefix, ''].map((prefix, i) => text('prefix', i ? 'Or prefix' : 'Key prefix', prefix))} ${text('field', 'Field')}
    ${selection.version && html`${time('since', 'Since')}${time('until', 'Until')}`}
    ${isByTime(selection) && can('deploy') && checkbox('with_code', 'Roll back the script')}
    ${checkbox('skip_conflicts', 'Skip conflicts')}
    ${selection.force && checkbox('force', 'Revert despite messages and migrations')}
    <button>Preview</button>
  </form>`;
}

const Keys = ({ id, title, keys }) =>
  keys.length > 0 &&
  html`<h3>${title}</h3>
    <ol class="changelist" aria-label=${title}>
      ${keys.map(
        k => html`<li class="change">
          <div class="row">
            ${k.key && html`<a class="key" href=${pageOf.object(id, 'state', { key: k.key })}>${k.key}</a>`}
            ${k.job && html`<a class="key" href=${pageOf.object(id, 'jobs')}>${k.job}</a>`}
            <small>${k.note || (k.target === undefined ? 'delete' : k.current === undefined ? 'create' : '')}</small>
          </div>
          ${k.later_requests && html`<small>Later requests: ${k.later_requests.join(', ')}</small>`}
          ${k.key && html`<${Differences} before=${k.current} after=${k.target} />`}
        </li>`,
      )}
    </ol>`;

const Warnings = ({ plan }) => plan.warnings.map(w => html`<p class="banner">${w.message}</p>`);

const conflictsTitle = plan => count(plan.conflicting, 'conflict') + (plan.refused ? '' : ', left unchanged');

// Alternatives links to the next steps after a refusal. The pages have the same paths as the API, and all jobs share one page.
const Alternatives = ({ id, plan }) =>
  [...new Map(plan.alternatives.map(a => [a.path, a])).values()].map(
    a => html`<div class="row">
      <a class="button" href=${pageOf.object(id, a.path)}>${a.title}…</a><span class="quiet">${a.caution}</span>
    </div>`,
  );

// Result reports what was done, which can differ from the preview.
function Result({ id, prefix, done }) {
  const heading = useRef();
  useEffect(() => heading.current.focus(), []); // the button was removed
  const fields = done.reverse_to ? { to: done.reverse_to } : { request_id: done.request_id, prefix };
  const reversal = pageOf.undo(id, fields);
  return html`<h2 ref=${heading} tabindex="-1">${done.message}</h2>
    <${Warnings} plan=${done} />
    ${done.notes?.map(note => html`<p class=${note.warning ? 'banner' : ''}>${note.message}</p>`)}
    ${done.reverse.length > 0 && html`<p>To reverse this undo, run:</p><pre>${done.reverse.join('\n')}</pre>`}
    <div class="row">
      <a class="button" href=${pageOf.object(id, 'history')}>Back to the history</a>
      ${done.reverse.length > 0 && !done.new_version_id && html`<a class="button" href=${reversal}>Reverse…</a>`}
    </div>
    <${Keys} id=${id} title=${conflictsTitle(done)} keys=${done.conflicts} />`;
}

// Preview shows the plan for one selection.
function Preview({ id, selection, onDone }) {
  const url = fields => object(id, '/history/undo', { ...selection, ...fields });
  const [at, setAt] = useState({ cursors: [] }); // all pages use the preview of the first page
  const [plan, error, reload] = useLoad(() => apiFetch(url({ preview: at.preview, cursor: at.cursors.at(-1) })), [at]);
  const [attempt, setAttempt] = useState({}); // { isRunning, error }
  if (error?.code === 'no_such_changes') return html`<${Empty} title="Nothing to undo"><p>${error.message}</p><//>`;
  if (error) return html`<${Failure} error=${error} reload=${error.status === 0 || error.status >= 500 ? reload : null} />`;
  if (!plan) return html`<${Loading} />`;
  const apply = () => {
    if (attempt.isRunning) return;
    setAttempt({ isRunning: true });
    send(url({ preview: plan.preview }), 'POST').then(onDone, error => {
      const hasConflicts = error.code === 'revert_conflict';
      setAttempt(hasConflicts ? {} : { error });
      if (hasConflicts) setAt({ cursors: [], preview: plan.preview }); // shows the new conflicts
    });
  };
  const hasWork = !plan.refused && (plan.changed > 0 || plan.code_version || plan.migrations?.length > 0);
  const refusal = `This undo is refused because of ${conflictsTitle(plan)}. Nothing was changed. You can try one of these instead:`;
  const status = plan.refused ? refusal : hasWork ? 'This is a preview.' : 'There is nothing to change.';
  const changes = count(plan.changed, 'key') + (plan.deleted ? ` (${number(plan.deleted)} deleted)` : '');
  const label = plan.code_version ? `Roll back to version ${plan.code_version} and change ${changes}` : `Change ${changes}`;
  return html`<${Warnings} plan=${plan} />
    ${attempt.error && html`<${Failure} error=${attempt.error} />`}
    <div class="row">
      ${hasWork && can('write') && html`<button class="main" aria-disabled=${!!attempt.isRunning} onClick=${apply}>${label}</button>`}
      <span class=${plan.refused ? '' : 'quiet'} role="status">${attempt.isRunning ? 'Applying…' : status}</span>
    </div>
    ${plan.refused && html`<${Alternatives} id=${id} plan=${plan} />`}
    <${Keys} id=${id} title=${conflictsTitle(plan)} keys=${plan.conflicts} />
    <${Keys} id=${id} title="${count(plan.changed, 'key')} ${plan.refused ? 'without conflicts' : 'to change'}" keys=${plan.changes} />
    <${Pages} cursors=${at.cursors} next=${plan.next_cursor} onMove=${cursors => setAt({ cursors, preview: plan.preview })} />`;
}

const isByTime = selection => !selection.version && selection.request_id.length === 0;

function titleOf(selection) {
  const { version, request_id: requests } = selection;
  if (isByTime(selection)) return 'Undo all changes since a time';
  return version ? `Undo the changes of version ${version}` : `Undo the changes of request ${requests.join(' and ')}`;
}

// Revert is the page for an undo. Without a request or a version, it asks for the time to go back to.
export function Revert({ id }) {
  const valueOf = name => (repeatable.includes(name) ? params.value.getAll(name) : params.value.get(name) || undefined);
  const selection = Object.fromEntries(parameters.map(name => [name, valueOf(name)]));
  const wanted = query(selection);
  const [round, setRound] = useState(0); // submitting the same selection previews it again
  const [isEdited, setEdited] = useState(false); // hides the preview, which no longer matches the form
  const [result, setResult] = useState({}); // { wanted, done }
  const narrow = fields => {
    go('?' + query({ ...selection, ...fields }), { replace: true });
    setRound(round + 1);
    setEdited(false);
  };
  const onDone = done => setResult({ wanted, done });
  if (result.wanted === wanted)
    return html`<div class="revert scroll"><${Result} id=${id} prefix=${selection.prefix} done=${result.done} /></div>`;
  return html`<div class="revert scroll">
    <h2>${titleOf(selection)}</h2>
    <${Narrow} selection=${selection}
      onEdit=${() => setEdited(true)} onSubmit=${narrow} />
    ${
      !isEdited &&
      (selection.to || !isByTime(selection)) &&
      html`<${Preview} key="${round} ${wanted}" id=${id} selection=${selection} onDone=${onDone} />`
    }
  </div>`;
}
