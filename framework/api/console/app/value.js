// Edits one state value as JSON. Writes are conditional, so they never silently overwrite a concurrent change.
import { html, useEffect, useLayoutEffect, useRef, useState } from '../lib/preact.js';
import { fetchWithTag, object } from './api.js';
import { saveLocal, loadLocal } from './storage.js';
import { follow } from './live.js';
import { Failure, Loading, own, toast, useIsMounted } from './ui.js';
import { Expiry, Key } from './format.js';
import { can } from './session.js';

const valueURL = (id, key, ttl) => object(id, '/state', { key, ttl });

// A value is { text, tag, expires }. tag is the ETag, or null if the key does not exist.
const missing = { text: '', tag: null };
const unchanged = value => (value.tag ? { 'If-Match': value.tag } : { 'If-None-Match': '*' });

async function read(id, key) {
  try {
    const { body, tag } = await fetchWithTag(valueURL(id, key));
    const text = JSON.stringify(body.state[key], null, 2); // stored numbers parse losslessly
    return { text, tag, expires: own(body.expires_at || {}, key) };
  } catch (error) {
    if (error.code === 'no_such_key') return missing;
    throw error;
  }
}

// write replaces old with text, which is sent unparsed, because parsing would round large numbers. Without expires, the
// key keeps its expiration time.
async function write(id, key, text, old, expires) {
  const ttl = expires && Math.max(0.001, (new Date(expires) - Date.now()) / 1000);
  const headers = { 'Content-Type': 'application/json', ...unchanged(old) };
  const { tag } = await fetchWithTag(valueURL(id, key, ttl), { method: 'PUT', headers, body: text });
  return { text, tag };
}

const remove = (id, key, old) => fetchWithTag(valueURL(id, key), { method: 'DELETE', headers: unchanged(old) });

// locationOf returns { at, line, column, why } for a JSON syntax error from the station.
function locationOf(error, text) {
  const [, byte, why] = (error.code === 'bad_json' && /at byte (\d+): (.*)/s.exec(error.message)) || [];
  if (!byte) return null;
  const before = new TextDecoder().decode(new TextEncoder().encode(text).slice(0, byte - 1));
  const lines = before.split('\n');
  return { at: before.length, line: lines.length, column: lines.at(-1).length + 1, why };
}

// Unsaved edits by object and key. They survive navigation and reloads.
const unsaved = new Map(loadLocal('station.values', [], sessionStorage));
const keepUnsaved = () => saveLocal('station.values', [...unsaved], sessionStorage); // if storage is full, a reload loses them

// useValue tracks a value during editing. base is the value that the edit started from, and theirs is a concurrent change. name
// is null for a new key.
function useValue(id, name) {
  const place = JSON.stringify([id, name]);
  const [value, setValue] = useState(
    unsaved.get(place) || { key: name ?? '', base: name === null ? missing : null, text: '', theirs: null },
  );
  const [error, setError] = useState(null);
  const merge = found =>
    setValue(old => {
      if (old.base?.tag === found.tag) return { ...old, base: { ...old.base, expires: found.expires }, theirs: null };
      return !old.base || old.text === old.base.text
        ? { ...old, base: found, text: found.text, theirs: null }
        : { ...old, theirs: found };
    });
  const refresh = key =>
    read(id, key).then(found => {
      merge(found);
      setError(old => (old?.status === 0 ? null : old)); // the station is reachable again
    }, setError);
  useEffect(() => {
    if (name === null) return;
    const on = event => {
      if (event.reset || event.state?.some(c => c.object_id === id && c.key === name)) refresh(name);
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
    refresh,
    type: text => write({ text }),
    rename: key => write({ key, base: missing, theirs: null }),
    acceptTheirs: () => write({ base: value.theirs, text: value.theirs.text, theirs: null }),
    forget() {
      unsaved.delete(place);
      keepUnsaved();
    },
  };
}

// Theirs shows a conflicting value and offers to accept or replace it, except during a save.
const Theirs = ({ value, isNew, isSaving, onAccept, onReplace }) =>
  html`<section class="theirs" role="alert">
    <h3>${isNew ? 'This key already exists:' : value.tag ? 'Changed while you were editing:' : 'Deleted while you were editing.'}</h3>
    ${value.tag && html`<pre>${value.text}</pre>`}
    <div class="row">
      <button type="button" onClick=${onAccept} aria-disabled=${isSaving}>${value.tag ? 'Use this value' : 'Leave it deleted'}</button>
      <button type="button" onClick=${onReplace} aria-disabled=${isSaving}>Overwrite</button>
    </div>
  </section>`;

// ReadOnly shows a value to a login that cannot write.
const ReadOnly = ({ name, value, area, onClose }) =>
  html`<div class="edit" onKeyDown=${event => event.key === 'Escape' && onClose()}>
    <h2>${name}</h2>
    ${value.expires && html`<p><${Expiry} at=${value.expires} prefix="Expires " /></p>`}
    ${!value.tag && html`<p class="quiet">This key does not exist.</p>`}
    <textarea ref=${area} aria-label="Value as JSON" readonly value=${value.text} />
    <div class="row"><button onClick=${onClose}>Close</button></div>
  </div>`;

// Value edits a key, or adds a key if name is null. focus is false if a link opened the editor.
export function Value({ id, name, focus, onClose }) {
  const value = useValue(id, name);
  const { key, base, text, theirs, error, setError } = value;
  const [isSaving, setSaving] = useState(false); // input is read-only during a save
  const isMounted = useIsMounted();
  const area = useRef();
  const first = useRef();
  useLayoutEffect(() => {
    if (base && focus) (first.current || area.current).focus();
  }, [!base]);
  if (!base) return error ? html`<${Failure} error=${error} reload=${() => value.refresh(name)} />` : html`<${Loading} />`;

  if (!can('write')) return html`<${ReadOnly} name=${name} value=${theirs || base} area=${area} onClose=${onClose} />`;

  const close = () => {
    value.forget();
    onClose();
  };
  const showError = error => {
    const place = locationOf(error, text);
    const isOld = error.code === 'precondition_failed';
    if (isOld) value.refresh(key);
    if (!isOld) setError(error);
    else if (text === base.text) setError({ message: 'The value has changed since you opened it. This is the new value.' });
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
      if (isMounted.current) onClose();
    } catch (error) {
      setSaving(false);
      if (isMounted.current) showError(error);
      else toast(`Could not save ${key}: ${error.message}`, { isError: true });
    }
  };
  const save = old =>
    attempt(async () => {
      const written = await write(id, key, text, old);
      const back = () => (old.tag ? write(id, key, old.text, written) : remove(id, key, written));
      toast(`Saved ${key}.`, { action: 'Undo', run: back });
    });
  const drop = () =>
    attempt(async () => {
      await remove(id, key, base);
      toast(`Deleted ${key}.`, { action: 'Undo', run: () => write(id, key, base.text, missing, base.expires) });
    });
  const onKey = event => {
    if (event.key === 'Escape') onClose(); // keeps the unsaved edit
    if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault(); // otherwise the try panel would run a call
    save(base);
  };
  const submit = event => {
    event.preventDefault();
    save(base);
  };
  return html`<form class="edit" onSubmit=${submit} onKeyDown=${onKey}>
    ${
      name === null
        ? html`<input ref=${first} aria-label="Key" placeholder="Key, such as total or user:ada" required value=${key}
            onInput=${e => value.rename(e.target.value)} readOnly=${isSaving} autocapitalize="none" spellcheck="false" />`
        : html`<h2>${name}${value.isEdited && html` <small>unsaved</small>`}</h2>`
    }
    ${base.expires && html`<p><${Expiry} at=${base.expires} prefix="Expires " /></p>`}
    ${name !== null && !base.tag && html`<p class="quiet">This key does not exist. Save a value to create it.</p>`}
    ${
      theirs &&
      html`<${Theirs} value=${theirs} isNew=${name === null} isSaving=${isSaving}
      onAccept=${() => isSaving || value.acceptTheirs()} onReplace=${() => save(theirs)} />`
    }
    <textarea ref=${area} aria-label="Value as JSON" placeholder='Value, such as 12, "text" or { "name": "Ada" }'
      spellcheck="false" readOnly=${isSaving} value=${text} onInput=${e => value.type(e.target.value)} />
    ${error && html`<p class="err" role="alert">${error.message}</p>`}
    <div class="row">
      <button class="main" disabled=${!!theirs}>Save<${Key} k="↵" /></button>
      <button type="button" onClick=${close}>Cancel</button>
      <span class="grow" />
      ${base.tag && html`<button type="button" class="danger" onClick=${drop}>Delete</button>`}
    </div>
  </form>`;
}
