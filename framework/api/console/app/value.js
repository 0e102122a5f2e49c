// One value of a state, as JSON that can be changed. Nobody overwrites what somebody else has changed meanwhile, unless he has seen it.
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/preact.js';
import { exchange, object } from './api.js';
import { keep, kept } from './kept.js';
import { follow } from './live.js';
import { Failure, Waiting, say, useIsHere } from './ui.js';
import { Key } from './words.js';

const address = (id, key) => object(id, '/state', { key });

// A value is { text, tag }; tag is its ETag, or null if there is no such key.
const missing = { text: '', tag: null };
const unchanged = value => (value.tag ? { 'If-Match': value.tag } : { 'If-None-Match': '*' });

async function read(id, key) {
  try {
    const { body, tag } = await exchange(address(id, key));
    return { text: JSON.stringify(body.state[key], null, 2), tag }; // a state has no number that JavaScript would change
  } catch (error) {
    if (error.code === 'no_such_key') return missing;
    throw error;
  }
}

// write stores a text in place of a value. It sends the text as it is: parsing it would change large numbers.
async function write(id, key, text, old) {
  const headers = { 'Content-Type': 'application/json', ...unchanged(old) };
  const { tag } = await exchange(address(id, key), { method: 'PUT', headers, body: text });
  return { text, tag };
}

const remove = (id, key, old) => exchange(address(id, key), { method: 'DELETE', headers: unchanged(old) });

// placeOf finds what the station complains about in a text that is no JSON: { at, line, column, why }.
function placeOf(error, text) {
  const [, byte, why] = (error.code === 'bad_json' && /at byte (\d+): (.*)/s.exec(error.message)) || [];
  if (!byte) return null;
  const before = new TextDecoder().decode(new TextEncoder().encode(text).slice(0, byte - 1));
  const lines = before.split('\n');
  return { at: before.length, line: lines.length, column: lines.at(-1).length + 1, why };
}

// What somebody has typed and not saved, by object and key. It is there when he comes back, also after a reload.
const unsaved = new Map(kept('station.values', [], sessionStorage));
const keepUnsaved = () => keep('station.values', [...unsaved], sessionStorage); // without room it lasts as long as the page

// useValue follows a value while it is edited. base is what the text began with, and theirs what somebody else has made of it since. A value
// that is added has the name null, and the key that somebody writes.
function useValue(id, name) {
  const place = JSON.stringify([id, name]);
  const [value, setValue] = useState(
    unsaved.get(place) || { key: name ?? '', base: name === null ? missing : null, text: '', theirs: null },
  );
  const [error, setError] = useState(null);
  const take = found =>
    setValue(old => {
      if (old.base?.tag === found.tag) return { ...old, theirs: null };
      return !old.base || old.text === old.base.text
        ? { ...old, base: found, text: found.text, theirs: null }
        : { ...old, theirs: found };
    });
  const look = key =>
    read(id, key).then(found => {
      take(found);
      setError(old => (old?.status === 0 ? null : old)); // the station answers again
    }, setError);
  useEffect(() => {
    if (name === null) return;
    const on = event => {
      if (event.reset || event.state?.some(c => c.object_id === id && c.key === name)) look(name);
    };
    return follow(on, { objects: [id] });
  }, []);
  const write = fields => {
    const next = { ...value, ...fields };
    setValue(next);
    setError(null);
    if (next.text !== next.base.text || next.key !== (name ?? '')) unsaved.set(place, next);
    else unsaved.delete(place);
    keepUnsaved();
  };
  return {
    ...value,
    isEdited: !!value.base && value.text !== value.base.text,
    error,
    setError,
    look,
    type: text => write({ text }),
    rename: key => write({ key, base: missing, theirs: null }),
    takeTheirs: () => write({ base: value.theirs, text: value.theirs.text, theirs: null }),
    forget() {
      unsaved.delete(place);
      keepUnsaved();
    },
  };
}

// Theirs shows what somebody else has made of the value, and lets one choose, but not while the own one is being saved.
const Theirs = ({ value, isNew, isSaving, onTake, onReplace }) =>
  html`<section class="theirs" role="alert">
    <h3>${isNew ? 'There is such a key already:' : value.tag ? 'Somebody has changed it meanwhile:' : 'Somebody has deleted it meanwhile.'}</h3>
    ${value.tag && html`<pre>${value.text}</pre>`}
    <div class="row">
      <button type="button" onClick=${onTake} aria-disabled=${isSaving}>${value.tag ? 'Take this' : 'Leave it deleted'}</button>
      <button type="button" onClick=${onReplace} aria-disabled=${isSaving}>Replace it by mine</button>
    </div>
  </section>`;

// Value edits the value of a key, or adds one if name is null. It takes the focus if somebody has opened it here, and no link did.
export function Value({ id, name, focus, onClose }) {
  const value = useValue(id, name);
  const { key, base, text, theirs, error, setError } = value;
  const [isSaving, setSaving] = useState(false); // nobody can type then: it would be lost
  const isHere = useIsHere();
  const area = useRef();
  const first = useRef();
  useLayoutEffect(() => {
    if (base && focus) (first.current || area.current).focus();
  }, [!base]);
  if (!base) return error ? html`<${Failure} error=${error} again=${() => value.look(name)} />` : html`<${Waiting} />`;

  const close = () => {
    value.forget();
    onClose();
  };
  const refuse = error => {
    const place = placeOf(error, text);
    const isOld = error.code === 'precondition_failed';
    if (isOld) value.look(key);
    if (!isOld) setError(error);
    else if (text === base.text) setError({ message: 'Somebody has changed it meanwhile. This is the new value.' });
    if (!place) return;
    setError({ message: `Line ${place.line}, column ${place.column}: ${place.why}` });
    area.current.focus();
    area.current.setSelectionRange(place.at, place.at + 1);
  };
  const attempt = async act => {
    if (isSaving) return;
    setSaving(true);
    try {
      await act();
      value.forget();
      if (isHere.current) onClose();
    } catch (error) {
      setSaving(false);
      if (isHere.current) refuse(error);
      else say(`${key} is not saved: ${error.message}`, { bad: true });
    }
  };
  const save = old =>
    attempt(async () => {
      const written = await write(id, key, text, old);
      const back = () => (old.tag ? write(id, key, old.text, written) : remove(id, key, written));
      say(`${key} is saved`, { action: 'Undo', run: back });
    });
  const drop = () =>
    attempt(async () => {
      await remove(id, key, base);
      say(`${key} is deleted`, { action: 'Undo', run: () => write(id, key, base.text, missing) });
    });
  const onKey = event => {
    if (event.key === 'Escape') onClose(); // what was typed is there when somebody comes back
    if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault(); // else the panel beside makes a call
    save(base);
  };
  const submit = event => {
    event.preventDefault();
    save(base);
  };
  return html`<form class="edit" onSubmit=${submit} onKeyDown=${onKey}>
    ${
      name === null
        ? html`<input ref=${first} aria-label="Key" placeholder="Key, such as total or user:ada" required value=${key} onInput=${e => value.rename(e.target.value)} readOnly=${isSaving} autocapitalize="none" spellcheck="false" />`
        : html`<h2>${name}${value.isEdited && html` <small>not saved</small>`}</h2>`
    }
    ${name !== null && !base.tag && html`<p class="quiet">There is no such key. It is added when you save a value.</p>`}
    ${theirs && html`<${Theirs} value=${theirs} isNew=${name === null} isSaving=${isSaving} onTake=${() => isSaving || value.takeTheirs()} onReplace=${() => save(theirs)} />`}
    <textarea ref=${area} aria-label="Value as JSON" placeholder='Value, such as 12, "text" or { "name": "Ada" }' spellcheck="false" readOnly=${isSaving} value=${text} onInput=${e => value.type(e.target.value)} />
    ${error && html`<p class="err" role="alert">${error.message}</p>`}
    <div class="row">
      <button class="main" disabled=${!!theirs}>Save<${Key} k="↵" /></button>
      <button type="button" onClick=${close}>Cancel</button>
      <span class="grow" />
      ${base.tag && html`<button type="button" class="danger" onClick=${drop}>Delete</button>`}
    </div>
  </form>`;
}
