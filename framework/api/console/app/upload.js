// Uploads go on while one looks at other pages. They are sent one after the other, since an object takes them so, too.
import { html, signal } from '../lib/preact.js';
import { Refusal, ask, object } from './api.js';
import { say, sure } from './ui.js';
import { bytes } from './words.js';

const waiting = signal([]); // { id, name, file, sent, stop, error }, the first one without an error is on its way

const change = (item, fields) => {
  waiting.value = waiting.value.map(other => (other.key === item.key ? { ...other, ...fields } : other));
};
const drop = item => {
  waiting.value = waiting.value.filter(other => other.key !== item.key);
};

// address gives that of a file.
export const address = (id, name) => object(id, '/files/' + encodeURIComponent(name));

// find gives what the station says of a file, or nothing if there is none.
export async function find(id, name) {
  const { files } = await ask(object(id, '/files', { prefix: name, limit: 1 }));
  return files[0]?.name === name ? files[0] : undefined;
}

// send puts a file, and tells how far it is. fetch cannot do that.
const send = (item, headers) =>
  new Promise((done, fail) => {
    const request = new XMLHttpRequest();
    request.open('PUT', address(item.id, item.name));
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    request.responseType = 'json';
    request.upload.onprogress = event => change(item, { sent: event.loaded });
    request.onload = () =>
      request.status < 400
        ? done(true)
        : fail(new Refusal(request.status, request.response, `The station answered ${request.status}.`));
    request.onerror = () => fail(new Refusal(0, null, 'The upload broke off.'));
    request.onabort = () => done(false);
    change(item, { stop: () => request.abort() });
    request.send(item.file);
  });

async function put(item) {
  const old = await find(item.id, item.name);
  const answer =
    old &&
    (await sure(`Replace ${item.name}?`, 'The object has a file of this name. Nobody can bring it back.', 'Replace the file'));
  if (old && !answer) return;
  const condition = old ? { 'If-Match': `"${old.hash}"` } : { 'If-None-Match': '*' };
  const stored = await send(item, { 'Content-Type': item.file.type || 'application/octet-stream', ...condition });
  if (stored) say(`${item.name} is stored`);
}

let lastKey = 0;
let running = false;

// upload adds files to those that wait.
export async function upload(id, folder, files) {
  const items = files.map(file => ({ key: ++lastKey, id, name: folder + file.name, file, sent: 0 }));
  waiting.value = [...waiting.value, ...items];
  run();
}

// Whoever leaves the console would break them off: the browser asks.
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
      say(`${item.name}: ${error.message}`, { bad: true });
    }
  }
  running = false;
}

const again = item => {
  change(item, { error: null, sent: 0 });
  run();
};

// Uploads shows those of an object that are not there yet. One that has failed stays until somebody has seen it.
export function Uploads({ id }) {
  const mine = waiting.value.filter(item => item.id === id);
  if (!mine.length) return null;
  const row = item =>
    html`<li key=${item.key} class="row">
      <span>${item.name}</span>
      ${
        item.error
          ? html`<span class="err">${item.error}</span>
            <div class="row">
              <button aria-label="Try ${item.name} again" onClick=${() => again(item)}>Try again</button>
              <button aria-label="Forget ${item.name}" onClick=${() => drop(item)}>Forget</button>
            </div>`
          : html`<progress aria-label=${item.name} max=${item.file.size || 1} value=${item.sent} />
            <small>${bytes(item.sent)} of ${bytes(item.file.size)}</small>
            <button aria-label="Stop ${item.name}" onClick=${() => (item.stop ? item.stop() : drop(item))}>Stop</button>`
      }
    </li>`;
  return html`<ul class="uploads">
    ${mine.slice(0, 5).map(row)} ${mine.length > 5 && html`<li class="quiet">${mine.length - 5} more</li>`}
  </ul>`;
}
