// The try panel. It dry-runs the editor's draft against live data. Nothing changes until the user sends a real call.
import { html, signal, useEffect, useRef, useState } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { drafts } from './drafts.js';
import { saveLocal, loadLocal } from './storage.js';
import { Key, clock, duration, withoutLocation } from './format.js';
import { useLoad } from './ui.js';
import { Fault, Outcome, Status } from './response.js';
import { RequestForm, toAPI, withDefaults, empty, hasValidBody, ofCall } from './request.js';
import { remember, requestsOf } from './requests.js';
import { Replies, Reply } from './reply.js';
import { replayForReal, runJob, sendCall, useDryRun } from './dryrun.js';
import { sourceOf } from './source.js';
import { focus, pendingTry, tryOpen } from './try.js';

const close = () => (tryOpen.value = false);

const follows = signal(loadLocal('station.try.follows', true));
const toggleFollows = () => {
  follows.value = !follows.value;
  saveLocal('station.try.follows', follows.value);
};

function Follows() {
  const title = follows.value ? 'Stop rerunning as you type' : 'Rerun as you type';
  return html`<button class="plain live ${follows.value ? '' : 'paused'}" aria-pressed=${follows.value}
    title=${title} onClick=${toggleFollows}>Live</button>`;
}

// Subject shows the recorded call or job being tried.
function Subject({ subject: { call, job }, end }) {
  return html`<div class="subject">
    <p>
      ${call ? html`<b>${call.method} ${call.path}</b> at ${clock(call.started_at)}` : html`Job <b>${job}</b>`}
      ${call?.body && html`<code>${call.body.slice(0, 500)}</code>`}
    </p>
    ${end}
  </div>`;
}

function Result({ id, dryRun, what, onReply }) {
  const { done, old, waiting } = dryRun;
  if (!done) {
    return html`<p class="quiet hint">
      ${waiting ? 'Waiting for the response…' : 'Try previews the response and side effects using live data, without changing anything.'}
    </p>`;
  }
  const { call, error, isReal } = done;
  const head = error
    ? html`<${Fault} id=${id} fault=${{ message: withoutLocation(error.message), line: error.line }} />`
    : html`${call.response ? html`<${Status} is=${call.response.status} />` : call.pending_request && html`<b>Needs a response</b>`}
        <span>${duration(call.duration_ms)}</span><span>${isReal ? 'real call' : what}</span>`;
  return html`<header aria-live="polite">${head}<span class="grow" />${!isReal && html`<${Follows} />`}</header>
    ${call?.message && html`<p>${call.message}</p>`}
    ${call?.noLog && html`<p class="warn">The call ran, but its log could not be loaded: ${call.noLog}</p>`}
    ${call && html`<div class=${old || error ? 'old' : ''}><${Outcome} id=${id} call=${call} /></div>`}
    ${
      call?.pending_request &&
      !error &&
      html`<${Reply} key=${call.pending_request.url}
      request=${call.pending_request} onReply=${onReply} />`
    }`;
}

// Real calls always run the live version, so the label names that version if there is a draft.
function sendLabel(subject, version, draft) {
  if (subject) return subject.call ? 'Replay for real' : 'Run now';
  return draft ? `Send to version ${version}` : 'Send';
}

// The send button ignores the second click of a double-click.
const Buttons = ({ subject, version, draft, waiting, main, onTry, onSend }) =>
  html`<button class="main" ref=${main} onClick=${onTry}>Try <${Key} k="↵" /></button>
    ${
      version &&
      html`<button onClick=${e => e.detail < 2 && onSend()}
      aria-disabled=${waiting === 'real'}>${sendLabel(subject, version, draft)}</button>`
    }`;

// usePendingTry waits for the next render, then starts another component's dry run.
function usePendingTry(id, onSubject, run) {
  const [due, setDue] = useState(0);
  const soon = () => setDue(n => n + 1);
  const pending = pendingTry.value?.id === id && pendingTry.value;
  useEffect(() => {
    if (!pending) return;
    pendingTry.value = null;
    onSubject(pending.subject);
    soon();
  }, [pending]);
  useEffect(() => {
    if (due) run();
  }, [due]);
  return soon;
}

const unsent = new Map(); // requests by object ID, kept while the panel is closed

// useRequest holds the request being edited. It calls onRouteChange when the method or path changes.
function useRequest(id, meta, draft, onRouteChange) {
  const version = meta?.source_version;
  const [live] = useLoad(() => (version ? apiFetch(object(id, '/source')) : Promise.resolve({})), [id, version]);
  const source = draft?.text ?? live?.source;
  const [written, setWritten] = useState(() => unsent.get(id) || requestsOf(id)[0] || empty);
  useEffect(() => void unsent.set(id, written), [id, written]);
  const onChange = change => {
    setWritten(r => ({ ...r, ...change }));
    if (change.method || change.path) onRouteChange();
  };
  return { request: withDefaults(written, meta, source), meta, source, onChange };
}

// targetOf returns the fields of POST /api/try that select what to run.
function targetOf(subject, request) {
  if (!subject) return toAPI(request);
  return subject.call ? { replay: subject.call.call_id } : { job: subject.job };
}

function makeReal(id, subject, request) {
  if (!subject) return sendCall(id, toAPI(request));
  return subject.call ? replayForReal(id, subject.call) : runJob(id, subject.job);
}

export function Try({ id, meta }) {
  const version = meta?.source_version;
  const draft = drafts.value[id];
  const [subject, setSubject] = useState(null);
  const [replies, setReplies] = useState([]);
  const form = useRequest(id, meta, draft, () => setReplies([]));
  const main = useRef();

  const wanted = {
    object_id: id,
    ...targetOf(subject, form.request),
    draft: draft && sourceOf(draft),
    replies: replies.length ? replies : undefined,
  };
  const dryRun = useDryRun(wanted, version, follows.value && (subject || hasValidBody(form.request)));

  const choose = next => {
    setSubject(next);
    setReplies([]);
  };
  const onTry = () => {
    if (!subject) remember(id, form.request);
    dryRun.run();
  };
  const onSend = () => {
    if (!subject) remember(id, form.request);
    dryRun.make(() => makeReal(id, subject, form.request), true);
  };
  const soon = usePendingTry(id, next => next && choose(next), onTry);
  const onReply = reply => {
    setReplies([...replies, reply]);
    soon();
  };
  const edit = () => {
    if (subject.call) form.onChange(ofCall(subject.call));
    choose(null);
    requestAnimationFrame(() => main.current.focus()); // the focused button was removed
  };
  // Escape closes an expanded section first, then the panel.
  const onKey = event => {
    if (event.key !== 'Escape' || event.defaultPrevented) return;
    event.preventDefault();
    const inner = event.currentTarget.querySelector('[aria-expanded=true]');
    if (!inner) return close();
    inner.click();
    inner.focus();
  };
  useEffect(() => {
    if (focus.isDue) main.current.focus();
    focus.isDue = false;
  }, []);

  const end = html`<button class="plain close" aria-label="Close" onClick=${close}>×</button>`;
  const buttons = html`<${Buttons} ...${{ subject, version, draft, main, onTry, onSend }} waiting=${dryRun.waiting} />`;
  return html`<section class="try" aria-label="Try it" onKeyDown=${onKey}>
    ${
      subject &&
      html`<${Subject} subject=${subject} end=${end} />
      <div class="send">
        ${buttons}<span class="grow" />
        <button class="plain" onClick=${edit}>${subject.call ? 'Edit' : 'New request'}</button>
      </div>`
    }
    ${!subject && html`<${RequestForm} id=${id} ...${form} run=${onTry} end=${end}>${buttons}<//>`}
    ${replies.length > 0 && html`<${Replies} replies=${replies} onForget=${() => setReplies([])} />`}
    <div class="response">
      <${Result} id=${id} dryRun=${dryRun} what=${!draft ? `version ${version}` : 'your draft'} onReply=${onReply} />
    </div>
  </section>`;
}
