// The upload queue. It survives navigation. Files are sent one at a time, because objects store uploads serially.
import { html, signal } from '../lib/preact.js';
import { ApiError, apiFetch, object } from './api.js';
import { toast, confirmAction } from './ui.js';
import { bytes } from './format.js';

const waiting = signal([]); // { id, name, file, sent, stop, error }; the first without an error is active

const change = (item, fields) => {
  waiting.value = waiting.value.map(other => (other.key === item.key ? { ...other, ...fields } : other));
};
const drop = item => {
  waiting.value = waiting.value.filter(other => other.key !== item.key);
};

export const fileURL = (id, name) => object(id, '/files/' + encodeURIComponent(name));

// find returns a file's metadata, or undefined.
export async function find(id, name) {
  const { files } = await apiFetch(object(id, '/files', { prefix: name, limit: 1 }));
  return files[0]?.name === name ? files[0] : undefined;
}

// send uses XMLHttpRequest because fetch cannot report upload progress.
const send = (item, headers) =>
  new Promise((done, fail) => {
    const request = new XMLHttpRequest();
    request.open('PUT', fileURL(item.id, item.name));
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    request.responseType = 'json';
    request.upload.onprogress = event => change(item, { sent: event.loaded });
    request.onload = () =>
      request.status < 400
        ? done(true)
        : fail(new ApiError(request.status, request.response, `Request failed with status ${request.status}.`));
    request.onerror = () => fail(new ApiError(0, null, 'The upload was interrupted.'));
    request.onabort = () => done(false);
    change(item, { stop: () => request.abort() });
    request.send(item.file);
  });

async function put(item) {
  const old = await find(item.id, item.name);
  const confirmed =
    old &&
    (await confirmAction(
      `Replace ${item.name}?`,
      'A file with this name already exists. Replacing it cannot be undone.',
      'Replace file',
    ));
  if (old && !confirmed) return;
  const condition = old ? { 'If-Match': `"${old.hash}"` } : { 'If-None-Match': '*' };
  const stored = await send(item, { 'Content-Type': item.file.type || 'application/octet-stream', ...condition });
  if (stored) toast(`Uploaded ${item.name}.`);
}

let lastKey = 0;
let running = false;

export async function upload(id, folder, files) {
  const items = files.map(file => ({ key: ++lastKey, id, name: folder + file.name, file, sent: 0 }));
  waiting.value = [...waiting.value, ...items];
  run();
}

// Leaving the console would abort the uploads, so ask for confirmation.
addEventListener('beforeunload', event => running && event.preventDefault());

async function run() {
  if (running) return;
  running = true;
  for (let item; (item = waiting.value.find(item => !item.error));) {
    try {
      await put(item);
      drop(item);
    } catch (error) {
      change(item, { error: error.message });
      toast(`${item.name}: ${error.message}`, { isError: true });
    }
  }
  running = false;
}

const retry = item => {
  change(item, { error: null, sent: 0 });
  run();
};

// Uploads lists an object's pending uploads. Failed uploads stay until dismissed.
export function Uploads({ id }) {
  const items = waiting.value.filter(item => item.id === id);
  if (!items.length) return null;
  const row = item =>
    html`<li key=${item.key} class="row">
      <span>${item.name}</span>
      ${
        item.error
          ? html`<span class="err">${item.error}</span>
            <div class="row">
              <button aria-label="Retry ${item.name}" onClick=${() => retry(item)}>Retry</button>
              <button aria-label="Dismiss ${item.name}" onClick=${() => drop(item)}>Dismiss</button>
            </div>`
          : html`<progress aria-label=${item.name} max=${item.file.size || 1} value=${item.sent} />
            <small>${bytes(item.sent)} of ${bytes(item.file.size)}</small>
            <button aria-label="Cancel ${item.name}" onClick=${() => (item.stop ? item.stop() : drop(item))}>Cancel</button>`
      }
    </li>`;
  return html`<ul class="uploads">
    ${items.slice(0, 5).map(row)} ${items.length > 5 && html`<li class="quiet">${items.length - 5} more</li>`}
  </ul>`;
}
