// Shows a call's response and what a dry run would change, send and log.
import { html, useMemo, useState } from '../lib/preact.js';
import { Raster, isRaster } from './ui.js';
import { pageOf } from './route.js';
import { ahead, bytes, count, idOf, number, parseError } from './format.js';
import { Difference, Differences } from './change.js';
import { JsonText, Text, inLine, parsed } from './text.js';
import { Entry } from './entry.js';
import { inScope } from './session.js';

const statusText = {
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
export const Status = ({ is }) => html`<b class=${toneOf(is)}>${is} ${statusText[is]}</b>`;

const bytesOf = base64 => Uint8Array.from(atob(base64), c => c.charCodeAt(0));

function ImageBody({ response, type }) {
  const content = useMemo(() => (response.body_base64 ? bytesOf(response.body_base64) : response.body), [response]);
  return html`<${Raster} content=${content} type=${type} alt="Response image" />`;
}

// Body shows a response body. HTML is displayed as text.
function Body({ response, lines }) {
  const type = (response.headers['Content-Type'] || '').split(';')[0];
  if (isRaster(type)) return html`<${ImageBody} response=${response} type=${type} />`;
  if (response.body_base64) return html`<p class="quiet">${bytes(response.body_base64.length * 0.75)} of ${type || 'bytes'}</p>`;
  if (!response.body) return response.status !== 204 && html`<p class="quiet">The response has no body.</p>`;
  return html`<${/\bjson$/.test(type) ? JsonText : Text} text=${response.body} lines=${lines} />`;
}

// faultOf returns the script error in a response, or null.
function faultOf(response) {
  if (!response || response.status < 500 || !response.body?.startsWith('{')) return null;
  const text = parsed(response.body)?.error;
  return typeof text === 'string' ? parseError(text) : null;
}

// Fault shows a script error and links to the failing script or module line.
export function Fault({ id, fault }) {
  const object = fault.path ? idOf(fault.path) : id;
  const place = object === id ? `Line ${fault.line}` : `${object}, line ${fault.line}`;
  const to = pageOf.object(object, 'code', { line: fault.line });
  return html`<p class="fault">
    ${fault.line > 0 && (inScope(object) ? html`<a href=${to}>${place}</a>` : place)} <span>${fault.message}</span>
  </p>`;
}

// Part is a titled list with a "Show more" button.
function Part({ title, list, children, of = '', max = 30 }) {
  const [shown, setShown] = useState(max);
  if (!list.length) return null;
  return html`<section>
    <h2>${title} <small>${list.length}</small></h2>
    <ul class=${of}>${list.slice(0, shown).map(children)}</ul>
    ${
      list.length > shown &&
      html`<button class="link further" onClick=${() => setShown(n => n + 200)}>
      Show more (${number(list.length - shown)} remaining)
    </button>`
    }
  </section>`;
}

// Of shows a row's object ID unless it is the current object.
const Of = ({ id, row }) => row.object_id !== id && html`<small class="of">${row.object_id}</small>`;

const isTable = v => typeof v === 'object' && v !== null;

function Key({ id, row }) {
  const { key, before, after } = row;
  const mark = row.erased ? 'history erased' : before === undefined ? 'new' : after === undefined ? 'deleted' : '';
  return html`<li class="change">
    <b>${key}</b><${Of} id=${id} row=${row} />${mark && html`<small>${mark}</small>`}
    ${row.expires_at && html`<small>expires ${ahead(row.expires_at)}</small>`}
    ${
      isTable(before) && isTable(after)
        ? html`<${Differences} before=${before} after=${after} />`
        : html`<div><${Difference} before=${before} after=${after} /></div>`
    }
  </li>`;
}

const fileOf = f => f && `${bytes(f.size)}${f.type ? ', ' + f.type : ''}`;

const File = ({ id, row }) =>
  html`<li class="change">
    <b>${row.name}</b><${Of} id=${id} row=${row} /><small>${!row.before ? 'new file' : row.after ? 'file' : 'deleted file'}</small>
    <div>
      ${row.before && html`<del>${fileOf(row.before)}</del>`} ${row.before && row.after && '→'}${' '}
      ${row.after && html`<ins>${fileOf(row.after)}</ins>`}
    </div>
  </li>`;

// Any field of an email may have been replaced by a mask, which is a string.
function Mail({ mail }) {
  const list = value => [value ?? []].flat();
  const attachment = a => {
    const file = a.content?.[0]?.file;
    return a.filename ? `${a.filename} (${file ? bytes(file.size) + ', ' : ''}${a.type})` : a;
  };
  const headers = typeof mail.headers === 'object' ? Object.entries(mail.headers) : [];
  const details = [
    ['From', mail.from],
    ['Cc', list(mail.cc).join(', ')],
    ['Bcc', list(mail.bcc).join(', ')],
    ['Reply-To', mail.reply_to],
    ...headers,
    ['Attachments', list(mail.attachments).map(attachment).join(', ')],
  ];
  return html`<p>Email to ${list(mail.to).join(', ') || 'undisclosed recipients'}: <b>${mail.subject}</b></p>
    ${details.map(([name, value]) => value && html`<div>${name}: ${value}</div>`)}
    <${Text} text=${mail.text || mail.html || ''} lines=${6} />`;
}

export const Request = ({ request }) =>
  html`<p><b>${request.method}</b> ${request.url}</p>
    ${request.body && html`<${Text} text=${request.body} lines=${6} />`}`;

const Job = ({ id, row }) =>
  html`<li class="change">
    ${row.mail ? html`<${Mail} mail=${row.mail} />` : row.request ? html`<${Request} request=${row.request} />` : html`<b>${row.name}</b>`}
    <${Of} id=${id} row=${row} /><small>${row.cancelled ? 'canceled' : ahead(row.due)}</small>
    ${row.payload !== undefined && !row.mail && !row.request && html`<div><ins>${inLine(row.payload)}</ins></div>`}
  </li>`;

const Published = ({ id, row }) =>
  html`<li class="change">
    <b>${row.topic}</b><${Of} id=${id} row=${row} />
    <div><ins>${inLine(row.data)}</ins></div>
  </li>`;

function WouldChange({ id, dryRun }) {
  const all = [...dryRun.state, ...dryRun.files];
  const changes = [...all.filter(c => c.object_id === id), ...all.filter(c => c.object_id !== id)];
  const sends = dryRun.jobs.filter(j => j.mail || j.request);
  const jobs = dryRun.jobs.filter(j => !j.mail && !j.request);
  const nothing = !changes.length && !dryRun.jobs.length && !dryRun.events.length;
  const changeRow = row =>
    'key' in row
      ? html`<${Key} key=${row.object_id + row.key} id=${id} row=${row} />`
      : html`<${File} key=${row.object_id + '/' + row.name} id=${id} row=${row} />`;
  return html`${nothing && html`<p class="quiet nothing">This call would make no changes.</p>`}
    <${Part} title="Would change" list=${changes}>${changeRow}<//>
    <${Part} title="Would send" list=${sends}>${row => html`<${Job} key=${row.name} id=${id} row=${row} />`}<//>
    <${Part} title="Would schedule" list=${jobs}>${row => html`<${Job} key=${row.name} id=${id} row=${row} />`}<//>
    <${Part} title="Would publish" list=${dryRun.events}>${(row, i) => html`<${Published} key=${i} id=${id} row=${row} />`}<//>
    ${dryRun.omitted > 0 && html`<p class="quiet">${count(dryRun.omitted, 'more change')} not shown.</p>`}`;
}

function Headers({ headers }) {
  return html`<details class="headers">
    <summary>Headers <small>${Object.keys(headers).length}</small></summary>
    <dl>${Object.entries(headers).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>
  </details>`;
}

export function Outcome({ id, call }) {
  const { response, log } = call;
  const fault = faultOf(response);
  const lines = call.state?.length + call.jobs?.length ? 12 : 24; // leave room for the changes
  const body = fault?.line ? html`<${Fault} id=${id} fault=${fault} />` : html`<${Body} response=${response} lines=${lines} />`;
  return html`${response?.topics && html`<p class="quiet">A client would listen to ${response.topics.join(', ')}, starting with:</p>`}
    ${response && body}
    ${response?.body_truncated && html`<p class="quiet">The response was truncated.</p>`}
    ${call.state && response && html`<${WouldChange} id=${id} dryRun=${call} />`}
    ${call.caching && html`<p class="quiet">${call.caching}</p>`}
    <${Part} title=${call.state ? 'Would log' : 'Logged'} of="entries" list=${log || []}>
      ${(e, i) => html`<${Entry} key=${i} e=${e} object=${id} small />`}
    <//>
    ${response && html`<${Headers} headers=${response.headers} />`}`;
}
