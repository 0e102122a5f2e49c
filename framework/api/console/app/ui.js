// Shared components and hooks.
import { html, signal, useState, useRef, useEffect } from '../lib/preact.js';
import { useRetry } from './live.js';

const shapes = {
  overview: 'M2.5 8.5h2.7l1.8-5 2.4 9 1.7-4h2.4',
  objects: 'M3 3h4v4H3zM9 3h4v4H9zM3 9h4v4H3zM9 9h4v4H9z',
  docs: 'M8 4.5c-1.5-1-3.5-1-5.5-1v8.5c2 0 4 0 5.5 1 1.5-1 3.5-1 5.5-1v-8.5c-2 0-4 0-5.5 1zv8.5',
  logs: 'M3 4h10M3 8h10M3 12h6',
  stations: 'M3 3.5h10v3.5H3zM3 9h10v3.5H3zM5.2 5.25h.01M5.2 10.75h.01',
  deployments: 'M8 10.5v-8M5 5.5l3-3 3 3M3 10v3.5h10V10',
  data: 'M2.5 3.5h11v9h-11zM2.5 6.5h11M6.5 6.5v6',
  backups: 'M2.5 3h11v3h-11zM3.5 6v7h9V6M6.5 8.5h3',
  tokens: 'M5.5 13a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5ZM7.3 8.7 13 3M11 5l1.8 1.8',
  audit: 'M8 13.5a5.5 5.5 0 1 0 0-11 5.5 5.5 0 0 0 0 11ZM8 5v3l2 1.5',
  account: 'M8 8a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5ZM3 13.5c.5-2 2.4-3 5-3s4.5 1 5 3',
  find: 'M7 11.5a4.5 4.5 0 1 0 0-9 4.5 4.5 0 0 0 0 9ZM10.3 10.3 13.5 13.5',
  plus: 'M8 3.5v9M3.5 8h9',
  open: 'M6 3.5H3.5v9h9V10M9 3.5h3.5V7M12.3 3.7 7.5 8.5',
  light:
    'M8 5.2a2.8 2.8 0 1 0 0 5.6 2.8 2.8 0 0 0 0-5.6ZM8 1.8v1M8 13.2v1M1.8 8h1M13.2 8h1' +
    'M3.6 3.6l.7.7M11.7 11.7l.7.7M12.4 3.6l-.7.7M4.3 11.7l-.7.7',
  dark: 'M13 9.6A5.5 5.5 0 0 1 6.4 3 5.5 5.5 0 1 0 13 9.6Z',
  system: 'M2.5 3.5h11v7h-11zM6 13h4',
  side: 'M2.5 3.5h11v9h-11zM9.5 3.5v9',
  fold: 'M6 4.5 9.5 8 6 11.5',
};
export const Icon = ({ is }) =>
  html`<svg class="icon icon-${is}" viewBox="0 0 16 16" aria-hidden="true"><path d=${shapes[is]} /></svg>`;

// Loading appears after a short delay, because most responses are fast.
export const Loading = () => html`<div class="waiting" role="status" aria-label="Loading"><i /><i /><i /></div>`;
export const Empty = ({ title, children }) => html`<div class="empty"><h2>${title}</h2>${children}</div>`;
export const Failure = ({ error, reload }) =>
  html`<div class="failure" role="alert">
    <span>${error.message}</span>${reload && html`<button onClick=${reload}>Try again</button>`}
  </div>`;

// ---- toasts ----
const toasts = signal([]);
let lastToast = 0;

const drop = id => {
  toasts.value = toasts.value.filter(note => note.id !== id);
};

// fade removes a toast after a delay, unless the toast is hovered or focused.
const fade = (id, after) =>
  setTimeout(() => (document.querySelector(`#note${id}:is(:hover, :focus-within)`) ? fade(id, 2e3) : drop(id)), after);

// toast shows a brief message. action is the label of an optional button that calls run.
export function toast(text, { action, run, isError } = {}) {
  const id = ++lastToast;
  toasts.value = [...toasts.value.slice(-2), { id, text, action, run, isError }];
  fade(id, isError ? 12e3 : action ? 10e3 : 4e3);
}

export function Toasts() {
  const close = id => {
    drop(id);
    document.querySelector('main').focus({ preventScroll: true }); // the focused button was removed
  };
  const press = note => {
    close(note.id);
    Promise.resolve(note.run()).catch(error => toast(error.message, { isError: true }));
  };
  return html`<div class="notes" role="status" aria-live="polite">
    ${toasts.value.map(
      note => html`<div key=${note.id} id="note${note.id}" class=${note.isError ? 'bad' : ''}>
        <span>${note.text}</span>
        ${note.action && html`<button onClick=${() => press(note)}>${note.action}</button>`}
        <button class="plain" aria-label="Close" onClick=${() => close(note.id)}>×</button>
      </div>`,
    )}
  </div>`;
}

// ---- confirmation ----
const question = signal(null);

let dialogQueue = Promise.resolve(); // queue dialogs, so that one never replaces another

// confirmAction confirms an irreversible action and resolves to true or false. yes and no are the button labels.
export const confirmAction = (title, text, yes, no = 'Cancel') =>
  (dialogQueue = dialogQueue.then(() => new Promise(resolve => (question.value = { title, text, yes, no, resolve }))));

export function ConfirmDialog() {
  const box = useRef();
  const q = question.value;
  useEffect(() => {
    if (q) box.current.showModal();
  }, [q]);
  if (!q) return null;
  const end = confirmed => {
    box.current.close(); // restores focus
    question.value = null;
    q.resolve(confirmed);
  };
  return html`<dialog ref=${box} class="question" aria-labelledby="question" onCancel=${() => end(false)}>
    <h2 id="question">${q.title}</h2>
    <p>${q.text}</p>
    <div class="row end">
      <button onClick=${() => end(false)} autofocus>${q.no}</button>
      <button class="danger" onClick=${() => end(true)}>${q.yes}</button>
    </div>
  </dialog>`;
}

// Dialog is a modal dialog. Buttons close it through closeDialog, which restores the focus.
export function Dialog({ title, onClose, children }) {
  const box = useRef();
  useEffect(() => box.current.showModal(), []);
  const closed = () => box.current && onClose();
  return html`<dialog ref=${box} class="question form" aria-label=${title} onClose=${closed}><h2>${title}</h2>${children}</dialog>`;
}

export function closeDialog(event) {
  const dialog = event.target.closest('dialog');
  dialog.close();
  dialog.dispatchEvent(new Event('close')); // the browser's own event can come after the next click, and would undo it
}

export function Menu({ label, children }) {
  const box = useRef();
  const close = event => {
    if (box.current && (event.type !== 'focusout' || !box.current.contains(event.relatedTarget))) box.current.open = false;
  };
  const leave = event => {
    close(event);
    box.current?.querySelector('summary').focus();
  };
  const onKey = event => event.key === 'Escape' && leave(event);
  return html`<details class="menu" ref=${box} onFocusOut=${close} onKeyDown=${onKey}>
    <summary class="button" aria-label=${label}>⋯</summary>
    <div onClick=${leave}>${children}</div>
  </details>`;
}

// lazy returns a component that imports its module on first render. name is the export to use.
export function lazy(load, name) {
  let Part;
  return props => {
    const [, error, reload] = useLoad(async () => (Part ||= (await load())[name]), []);
    if (Part) return html`<${Part} ...${props} />`;
    return error ? html`<${Failure} error=${new Error('Cannot reach the station.')} reload=${reload} />` : html`<${Loading} />`;
  };
}

// useIsMounted returns a ref that becomes false when the component unmounts.
export function useIsMounted() {
  const isMounted = useRef(true);
  useEffect(() => () => (isMounted.current = false), []);
  return isMounted;
}

// useLoad returns [value, error, reload]. It keeps the old value while reloading, and retries after an outage.
export function useLoad(load, deps) {
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    let canceled = false;
    load().then(
      value => canceled || setState({ value }),
      error => canceled || setState(old => ({ value: old.value, error })),
    );
    return () => {
      canceled = true;
    };
  }, [...deps, round]);
  const reload = () => setRound(n => n + 1);
  useRetry(state.error, reload);
  return [state.value, state.error, reload];
}

// own and dictionary make a plain object safe as a map: a user may choose a key that objects inherit, such as "constructor".
export const own = (map, key) => (Object.hasOwn(map, key) ? map[key] : undefined);
export const dictionary = (...maps) => Object.assign(Object.create(null), ...maps);

// A blob URL has the console's origin, so allow only types that cannot contain scripts.
export const isRaster = type => /^image\/(png|jpeg|gif|webp|avif|bmp)$/.test(type);

// Raster shows a Blob or bytes as an image, if isRaster(type).
export function Raster({ content, type, alt }) {
  const [url, setURL] = useState(null);
  useEffect(() => {
    if (!isRaster(type)) return setURL(null);
    const url = URL.createObjectURL(new Blob([content], { type }));
    setURL(url);
    return () => URL.revokeObjectURL(url);
  }, [content, type]);
  return url && html`<img src=${url} alt=${alt} />`;
}
