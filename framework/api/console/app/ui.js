// Parts that several pages use.
import { html, signal, useState, useRef, useEffect } from '../lib/preact.js';
import { useReturn } from './live.js';

const shapes = {
  overview: 'M2.5 8.5h2.7l1.8-5 2.4 9 1.7-4h2.4',
  objects: 'M3 3h4v4H3zM9 3h4v4H9zM3 9h4v4H3zM9 9h4v4H9z',
  logs: 'M3 4h10M3 8h10M3 12h6',
  stations: 'M3 3.5h10v3.5H3zM3 9h10v3.5H3zM5.2 5.25h.01M5.2 10.75h.01',
  find: 'M7 11.5a4.5 4.5 0 1 0 0-9 4.5 4.5 0 0 0 0 9ZM10.3 10.3 13.5 13.5',
  plus: 'M8 3.5v9M3.5 8h9',
  open: 'M6 3.5H3.5v9h9V10M9 3.5h3.5V7M12.3 3.7 7.5 8.5',
  light:
    'M8 5.2a2.8 2.8 0 1 0 0 5.6 2.8 2.8 0 0 0 0-5.6ZM8 1.8v1M8 13.2v1M1.8 8h1M13.2 8h1M3.6 3.6l.7.7M11.7 11.7l.7.7M12.4 3.6l-.7.7M4.3 11.7l-.7.7',
  dark: 'M13 9.6A5.5 5.5 0 0 1 6.4 3 5.5 5.5 0 1 0 13 9.6Z',
  system: 'M2.5 3.5h11v7h-11zM6 13h4',
  side: 'M2.5 3.5h11v9h-11zM9.5 3.5v9',
  fold: 'M6 4.5 9.5 8 6 11.5',
};
export const Icon = ({ is }) =>
  html`<svg class="icon icon-${is}" viewBox="0 0 16 16" aria-hidden="true"><path d=${shapes[is]} /></svg>`;

// Waiting says nothing for a moment: most answers come at once.
export const Waiting = () => html`<div class="waiting" role="status" aria-label="Loading"><i /><i /><i /></div>`;
export const Empty = ({ title, children }) => html`<div class="empty"><h2>${title}</h2>${children}</div>`;
export const Failure = ({ error, again }) =>
  html`<div class="failure" role="alert"><span>${error.message}</span>${again && html`<button onClick=${again}>Try again</button>`}</div>`;

// ---- what the page says for a moment ----
const notes = signal([]);
let lastNote = 0;

const drop = id => {
  notes.value = notes.value.filter(note => note.id !== id);
};

// fade drops a note after a time, but not while somebody points at it or has gone to its buttons.
const fade = (id, after) =>
  setTimeout(() => (document.querySelector(`#note${id}:is(:hover, :focus-within)`) ? fade(id, 2e3) : drop(id)), after);

// say shows a sentence for a moment, and a button for what may follow from it: action is its text, and run what it does.
export function say(text, { action, run, bad } = {}) {
  const id = ++lastNote;
  notes.value = [...notes.value.slice(-2), { id, text, action, run, bad }];
  fade(id, bad ? 12e3 : action ? 10e3 : 4e3);
}

export function Notes() {
  const close = id => {
    drop(id);
    document.querySelector('main').focus({ preventScroll: true }); // the button is gone
  };
  const press = note => {
    close(note.id);
    Promise.resolve(note.run()).catch(error => say(error.message, { bad: true }));
  };
  return html`<div class="notes" role="status" aria-live="polite">
    ${notes.value.map(
      note => html`<div key=${note.id} id="note${note.id}" class=${note.bad ? 'bad' : ''}>
        <span>${note.text}</span>
        ${note.action && html`<button onClick=${() => press(note)}>${note.action}</button>`}
        <button class="plain" aria-label="Close" onClick=${() => close(note.id)}>×</button>
      </div>`,
    )}
  </div>`;
}

// ---- what the page asks ----
const question = signal(null);

let asked = Promise.resolve(); // one question after the other: nobody answers one that takes the place of another

// sure asks before something that nobody can undo, and gives true or false. yes is the text of the button that does it.
export const sure = (title, text, yes, no = 'Cancel') =>
  (asked = asked.then(() => new Promise(answer => (question.value = { title, text, yes, no, answer }))));

export function Question() {
  const box = useRef();
  const q = question.value;
  useEffect(() => {
    if (q) box.current.showModal();
  }, [q]);
  if (!q) return null;
  const end = answer => {
    box.current.close(); // which gives the focus back
    question.value = null;
    q.answer(answer);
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

// Menu opens a short list below a button.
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

// later gives a component of a module that is loaded once somebody sees it: load imports the module, and name is that of the component.
export function later(load, name) {
  let Part;
  return props => {
    const [, error, again] = useLoad(async () => (Part ||= (await load())[name]), []);
    if (Part) return html`<${Part} ...${props} />`;
    return error ? html`<${Failure} error=${new Error('The station does not answer.')} again=${again} />` : html`<${Waiting} />`;
  };
}

// useIsHere gives a ref that says whether a component is still on the page: somebody may have left while the station took its time.
export function useIsHere() {
  const isHere = useRef(true);
  useEffect(() => () => (isHere.current = false), []);
  return isHere;
}

// useLoad gives [value, error, again] of something that is asked for; deps are as for useEffect. While it is read again, the old value stays.
// What failed is read again when the station may answer.
export function useLoad(load, deps) {
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    let over = false;
    load().then(
      value => over || setState({ value }),
      error => over || setState(old => ({ value: old.value, error })),
    );
    return () => {
      over = true;
    };
  }, [...deps, round]);
  const again = () => setRound(n => n + 1);
  useReturn(state.error, again);
  return [state.value, state.error, again];
}

// own and dictionary make a plain object safe as a map: a user may choose a key that objects inherit, such as "constructor".
export const own = (map, key) => (Object.hasOwn(map, key) ? map[key] : undefined);
export const dictionary = (...maps) => Object.assign(Object.create(null), ...maps);

// A blob URL has the console's origin, so its type must be one that cannot contain scripts.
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
