// The panel to try an object: what a call would answer and change, on the live data, with the draft that the editor shows. Nothing happens
// for real until the user sends the call.
import { html, signal, useEffect, useRef, useState } from '../lib/preact.js';
import { ask, object } from './api.js';
import { drafts } from './drafts.js';
import { keep, kept } from './kept.js';
import { Key, clock, took, withoutPlace } from './words.js';
import { useLoad } from './ui.js';
import { Fault, Outcome, Status } from './answer.js';
import { RequestForm, asSent, begun, empty, isWhole, ofCall } from './request.js';
import { remember, requestsOf } from './requests.js';
import { Replies, Reply } from './reply.js';
import { replayForReal, runJob, sendCall, useDryRun } from './dryrun.js';
import { sourceOf } from './source.js';
import { focus, handed, tryOpen } from './try.js';

const close = () => (tryOpen.value = false);

const follows = signal(kept('station.try.follows', true));
const toggleFollows = () => {
  follows.value = !follows.value;
  keep('station.try.follows', follows.value);
};

function Follows() {
  const title = follows.value ? 'Tries again while you type. Press to stop that.' : 'Press to try again while you type.';
  return html`<button class="plain live ${follows.value ? '' : 'paused'}" aria-pressed=${follows.value} title=${title} onClick=${toggleFollows}>Live</button>`;
}

// Subject names the recorded call or the job that is tried in place of a request.
function Subject({ subject: { call, job }, end }) {
  return html`<div class="subject">
    <p>
      ${call ? html`<b>${call.method} ${call.path}</b> of ${clock(call.started_at)}` : html`The job <b>${job}</b>`}
      ${call?.body && html`<code>${call.body.slice(0, 500)}</code>`}
    </p>
    ${end}
  </div>`;
}

function Result({ id, dryRun, what, onReply }) {
  const { done, old, waiting } = dryRun;
  if (!done) {
    return html`<p class="quiet hint">
      ${waiting ? 'Waiting for the answer …' : 'Try shows what the call would answer, change and send, on the live data. It changes nothing.'}
    </p>`;
  }
  const { call, error, isReal } = done;
  const head = error
    ? html`<${Fault} id=${id} fault=${{ message: withoutPlace(error.message), line: error.line }} />`
    : html`${call.response ? html`<${Status} is=${call.response.status} />` : call.pending_request && html`<b>Waits for a server</b>`}<span>${took(call.duration_ms)}</span><span>${isReal ? 'for real' : what}</span>`;
  return html`<header aria-live="polite">${head}<span class="grow" />${!isReal && html`<${Follows} />`}</header>
    ${call?.message && html`<p>${call.message}</p>`}
    ${call?.noLog && html`<p class="warn">The call was made, but its log cannot be read: ${call.noLog}</p>`}
    ${call && html`<div class=${old || error ? 'old' : ''}><${Outcome} id=${id} call=${call} /></div>`}
    ${call?.pending_request && !error && html`<${Reply} key=${call.pending_request.url} asks=${call.pending_request} onReply=${onReply} />`}`;
}

// nameOfReal says what the second button does. The live version answers real calls, which it says where there is a draft.
function nameOfReal(subject, version, draft) {
  if (subject) return subject.call ? 'Replay for real' : 'Run now';
  return draft ? `Send to version ${version}` : 'Send';
}

// Buttons try a call, or make it: once, also at a double click.
const Buttons = ({ subject, version, draft, waiting, main, onTry, onSend }) =>
  html`<button class="main" ref=${main} onClick=${onTry}>Try <${Key} k="↵" /></button>
    ${version && html`<button onClick=${e => e.detail < 2 && onSend()} aria-disabled=${waiting === 'real'}>${nameOfReal(subject, version, draft)}</button>`}`;

// useHanded runs what another part of the page hands over, once it is on the page.
function useHanded(id, take, run) {
  const [due, setDue] = useState(0);
  const soon = () => setDue(n => n + 1);
  const given = handed.value?.id === id && handed.value;
  useEffect(() => {
    if (!given) return;
    handed.value = null;
    take(given.subject);
    soon();
  }, [given]);
  useEffect(() => {
    if (due) run();
  }, [due]);
  return soon;
}

const unsent = new Map(); // what the user has written, by object: closing the panel loses nothing

// useRequest gives the request that the user writes, and a function to change it. onOther hears of another method or path.
function useRequest(id, meta, draft, onOther) {
  const version = meta?.source_version;
  const [live] = useLoad(() => (version ? ask(object(id, '/source')) : Promise.resolve({})), [id, version]);
  const source = draft?.text ?? live?.source;
  const [written, setWritten] = useState(() => unsent.get(id) || requestsOf(id)[0] || empty);
  useEffect(() => void unsent.set(id, written), [id, written]);
  const onChange = change => {
    setWritten(r => ({ ...r, ...change }));
    if (change.method || change.path) onOther();
  };
  return { request: begun(written, meta, source), meta, source, onChange };
}

// whatOf says what is tried, as POST /api/try takes it.
function whatOf(subject, request) {
  if (!subject) return asSent(request);
  return subject.call ? { replay: subject.call.call_id } : { job: subject.job };
}

function makeReal(id, subject, request) {
  if (!subject) return sendCall(id, asSent(request));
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
    ...whatOf(subject, form.request),
    draft: draft && sourceOf(draft),
    replies: replies.length ? replies : undefined,
  };
  const dryRun = useDryRun(wanted, version, follows.value && (subject || isWhole(form.request)));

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
  const soon = useHanded(id, next => next && choose(next), onTry);
  const onReply = reply => {
    setReplies([...replies, reply]);
    soon();
  };
  const edit = () => {
    if (subject.call) form.onChange(ofCall(subject.call));
    choose(null);
    requestAnimationFrame(() => main.current.focus()); // the button that was pressed is gone
  };
  // Escape closes what is open in the panel, then the panel itself.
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
      <div class="send">${buttons}<span class="grow" /><button class="plain" onClick=${edit}>${subject.call ? 'Edit' : 'New request'}</button></div>`
    }
    ${!subject && html`<${RequestForm} id=${id} ...${form} run=${onTry} end=${end}>${buttons}<//>`}
    ${replies.length > 0 && html`<${Replies} replies=${replies} onForget=${() => setReplies([])} />`}
    <div class="answer"><${Result} id=${id} dryRun=${dryRun} what=${!draft ? `version ${version}` : 'your draft'} onReply=${onReply} /></div>
  </section>`;
}
