// Shows the outcome of a call: its response and, for a dry run, what it would change, send and log.
import { html, useMemo, useState } from '../lib/preact.js';
import { Raster, isRaster } from './ui.js';
import { pageOf } from './route.js';
import { ahead, bytes, count, idOf, placed } from './words.js';
import { Difference, Differences } from './change.js';
import { JsonText, Text, inLine, parsed } from './text.js';
import { Entry } from './entry.js';

const words = {
  200: 'OK',
  201: 'Created',
  202: 'Accepted',
  204: 'No Content',
  301: 'Moved',
  302: 'Found',
  303: 'See Other',
  304: 'Not Modified',
  400: 'Bad Request',
  401: 'Unauthorized',
  403: 'Forbidden',
  404: 'Not Found',
  405: 'Not Allowed',
  409: 'Conflict',
  413: 'Too Large',
  415: 'Unsupported Type',
  422: 'Unprocessable',
  429: 'Too Many Requests',
  500: 'Server Error',
  503: 'Unavailable',
  504: 'Timeout',
};
export const toneOf = status => (status >= 500 ? 'err' : status >= 400 ? 'warn' : 'ok');
export const Status = ({ is }) => html`<b class=${toneOf(is)}>${is} ${words[is]}</b>`;

const bytesOf = base64 => Uint8Array.from(atob(base64), c => c.charCodeAt(0));

function Picture({ answer, type }) {
  const content = useMemo(() => (answer.body_base64 ? bytesOf(answer.body_base64) : answer.body), [answer]);
  return html`<${Raster} content=${content} type=${type} alt="The answer" />`;
}

// Body shows the body of an answer. Markup stays text.
function Body({ answer, lines }) {
  const type = (answer.headers['Content-Type'] || '').split(';')[0];
  if (isRaster(type)) return html`<${Picture} answer=${answer} type=${type} />`;
  if (answer.body_base64) return html`<p class="quiet">${bytes(answer.body_base64.length * 0.75)} of ${type || 'bytes'}</p>`;
  if (!answer.body) return answer.status !== 204 && html`<p class="quiet">The answer has no body.</p>`;
  return html`<${/\bjson$/.test(type) ? JsonText : Text} text=${answer.body} lines=${lines} />`;
}

// faultOf gives the error of a script that an answer tells.
function faultOf(answer) {
  if (!answer || answer.status < 500 || !answer.body?.startsWith('{')) return null;
  const text = parsed(answer.body)?.error;
  return typeof text === 'string' ? placed(text) : null;
}

// Fault says what is wrong in a script, as placed gives it, and leads to the line. That may be in a module.
export function Fault({ id, fault }) {
  const object = fault.path ? idOf(fault.path) : id;
  const place = object === id ? `Line ${fault.line}` : `${object}, line ${fault.line}`;
  return html`<p class="fault">
    ${fault.line > 0 && html`<a href=${pageOf.object(object, '', { line: fault.line })}>${place}</a>`} <span>${fault.message}</span>
  </p>`;
}

// Part is a list with a title; the first entries are shown, and more on demand.
function Part({ title, list, children, of = '', most = 30 }) {
  const [shown, setShown] = useState(most);
  if (!list.length) return null;
  return html`<section>
    <h2>${title} <small>${list.length}</small></h2>
    <ul class=${of}>${list.slice(0, shown).map(children)}</ul>
    ${list.length > shown && html`<button class="link further" onClick=${() => setShown(n => n + 200)}>Show more, ${count(list.length - shown, 'entry', 'entries')} are left</button>`}
  </section>`;
}

// Of names the object where it is not the one of the page.
const Of = ({ id, row }) => row.object_id !== id && html`<small class="of">${row.object_id}</small>`;

const isTable = v => typeof v === 'object' && v !== null;

function Key({ id, row }) {
  const { key, before, after } = row;
  const mark = before === undefined ? 'new' : after === undefined ? 'deleted' : '';
  return html`<li class="change">
    <b>${key}</b><${Of} id=${id} row=${row} />${mark && html`<small>${mark}</small>`}
    ${
      isTable(before) && isTable(after)
        ? html`<${Differences} before=${before} after=${after} />`
        : html`<div><${Difference} before=${before} after=${after} /></div>`
    }
  </li>`;
}

const fileOf = f => f && `${bytes(f.size)}${f.type ? ' of ' + f.type : ''}`;

const File = ({ id, row }) =>
  html`<li class="change">
    <b>${row.name}</b><${Of} id=${id} row=${row} /><small>${!row.before ? 'new file' : row.after ? 'file' : 'deleted file'}</small>
    <div>
      ${row.before && html`<del>${fileOf(row.before)}</del>`} ${row.before && row.after && '→'} ${row.after && html`<ins>${fileOf(row.after)}</ins>`}
    </div>
  </li>`;

function Mail({ mail }) {
  const to = [mail.to].flat().join(', ');
  return html`<p>Email to ${to}: <b>${mail.subject}</b></p>
    <${Text} text=${mail.text || mail.html || ''} lines=${6} />`;
}

export const Request = ({ request }) =>
  html`<p><b>${request.method}</b> ${request.url}</p>
    ${request.body && html`<${Text} text=${request.body} lines=${6} />`}`;

const Job = ({ id, row }) =>
  html`<li class="change">
    ${row.mail ? html`<${Mail} mail=${row.mail} />` : row.request ? html`<${Request} request=${row.request} />` : html`<b>${row.name}</b>`}
    <${Of} id=${id} row=${row} /><small>${row.cancelled ? 'cancelled' : ahead(row.due)}</small>
    ${row.payload !== undefined && !row.mail && !row.request && html`<div><ins>${inLine(row.payload)}</ins></div>`}
  </li>`;

// WouldChange lists the effects that a dry run would have had.
function WouldChange({ id, dryRun }) {
  const all = [...dryRun.state, ...dryRun.files];
  const changes = [...all.filter(c => c.object_id === id), ...all.filter(c => c.object_id !== id)];
  const sends = dryRun.jobs.filter(j => j.mail || j.request);
  const jobs = dryRun.jobs.filter(j => !j.mail && !j.request);
  const nothing = !changes.length && !dryRun.jobs.length;
  return html`${nothing && html`<p class="quiet nothing">It would change nothing.</p>`}
    <${Part} title="Would change" list=${changes}>${row => ('key' in row ? html`<${Key} key=${row.object_id + row.key} id=${id} row=${row} />` : html`<${File} key=${row.object_id + '/' + row.name} id=${id} row=${row} />`)}<//>
    <${Part} title="Would send" list=${sends}>${row => html`<${Job} key=${row.name} id=${id} row=${row} />`}<//>
    <${Part} title="Would run later" list=${jobs}>${row => html`<${Job} key=${row.name} id=${id} row=${row} />`}<//>
    ${dryRun.omitted > 0 && html`<p class="quiet">The station left out ${count(dryRun.omitted, 'other change')}.</p>`}`;
}

function Headers({ headers }) {
  return html`<details class="headers">
    <summary>Headers <small>${Object.keys(headers).length}</small></summary>
    <dl>${Object.entries(headers).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>
  </details>`;
}

// Outcome shows the response and the log of a call, and the changes of a dry run.
export function Outcome({ id, call }) {
  const { response: answer, log } = call;
  const fault = faultOf(answer);
  const lines = call.state?.length + call.jobs?.length ? 12 : 24; // what the call would change is worth more
  return html`${answer && (fault?.line ? html`<${Fault} id=${id} fault=${fault} />` : html`<${Body} answer=${answer} lines=${lines} />`)}
    ${answer?.body_truncated && html`<p class="quiet">The rest of the answer is left out.</p>`}
    ${call.state && answer && html`<${WouldChange} id=${id} dryRun=${call} />`}
    <${Part} title=${call.state ? 'Would log' : 'Logged'} of="entries" list=${log || []}>${(e, i) => html`<${Entry} key=${i} e=${e} object=${id} small />`}<//>
    ${answer && html`<${Headers} headers=${answer.headers} />`}`;
}
