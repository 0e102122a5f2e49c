// The source of an object: the version that is live, and what somebody makes of it here.
import { batch, signal, useEffect, useRef, useState } from '../lib/preact.js';
import { ask, exchange, object, sending } from './api.js';
import { drafts, keepDraft } from './drafts.js';
import { keep, kept } from './kept.js';
import { useReturn } from './live.js';
import { byID } from './store.js';
import { say } from './ui.js';

export const author = signal(kept('station.author', '')); // who saves; the list of versions has it
author.subscribe(value => keep('station.author', value));
const by = () => author.value || 'console';

const read = async id => ({ files: {}, ...(await ask(object(id, '/source'))) });
const nothing = { source: '', files: {}, version: 0 }; // what a new object has

// embeddedIn gives the names of the files that a script embeds, as LUA.md says.
export function embeddedIn(script) {
  const found = script.replace(/--.*/g, '').matchAll(/\bembed\s*\(?\s*(?:"([^"\n]+)"|'([^'\n]+)'|\[\[([^\]\n]+)\]\])/g);
  return [...new Set([...found].map(([, a, b, c]) => a || b || c))];
}

// sourceOf gives a draft as the API takes it. Files whose "embed" somebody has taken out stay in the draft: it may come back.
export function sourceOf({ text, files }) {
  const names = embeddedIn(text).filter(name => Object.hasOwn(files, name));
  return { code: text, files: Object.fromEntries(names.map(name => [name, files[name]])) };
}

const isSame = (draft, live) =>
  draft.text === live.source && Object.entries(draft.files).every(([name, text]) => text === live.files[name]);

// useSource gives
//   live      the newest version: source, files, version, hash
//   text      the script as it is here, and files its embedded files
//   isEdited  whether that is not what is live; hasConflict, whether somebody else has saved a version meanwhile
//   write(text, file)  changes the script, or an embedded file
//   discard()  forgets the edits, and gives a function that brings them back
//   rebase()   puts them on top of the newest version
//   save(message)  gives the answer, with what undo needs
export function useSource({ id, path, fresh }) {
  const version = byID.value.get(id)?.version;
  const [live, setLive] = useState(fresh ? nothing : null);
  const [error, setError] = useState(null);
  const [isSaving, setSaving] = useState(false);
  const isReading = useRef(false);
  const draft = drafts.value[id];

  const load = async () => {
    try {
      const next = await read(id);
      batch(() => {
        setLive(next);
        setError(null);
        if (drafts.value[id] && isSame(drafts.value[id], next)) keepDraft(id, null);
      });
    } catch (error) {
      setError(error);
    }
  };
  useEffect(() => {
    if (fresh || isReading.current || (live && !(version > live.version))) return; // the list has no modules
    isReading.current = true;
    load().finally(() => (isReading.current = false));
  }, [fresh, version, live]);
  useReturn(error, load);

  const now = { text: draft?.text ?? live?.source, files: { ...live?.files, ...draft?.files } };
  useEffect(() => (fresh ? begin(id, path) : undefined), []); // until somebody leaves the page: a save must not forget the text
  useEffect(() => {
    if (!fresh || !live?.version) return;
    keepDraft(id, { ...now, path }); // somebody has deleted the object: it can be saved again
    setLive(nothing);
  }, [fresh]);

  const write = (text, file) => {
    const old = drafts.value[id] || { text: live.source, files: {}, hash: live.hash };
    const next = file ? { ...old, files: { ...old.files, [file]: text } } : { ...old, text };
    keepDraft(id, isSame(next, live) && !fresh ? null : next);
  };
  const save = async message => {
    const sent = drafts.value[id];
    const body = {
      ...sourceOf(sent),
      path: fresh ? path : undefined,
      author: by(),
      message: message || undefined,
    };
    setSaving(true);
    try {
      const condition = sent.hash && { 'If-Match': `"${sent.hash}"` };
      const { body: done, tag } = await exchange(object(id, '/source'), sending('PUT', body, condition));
      const newest = await read(id); // somebody else may have saved one since
      batch(() => {
        const later = drafts.value[id]; // and somebody may have typed
        setLive(newest);
        keepDraft(id, later && later !== sent && !isSame(later, newest) ? { ...later, hash: JSON.parse(tag) } : null);
      });
      return { ...done, before: live.version, sent, tag };
    } catch (error) {
      if (error.status === 412) await load();
      throw error;
    } finally {
      setSaving(false);
    }
  };
  return {
    live,
    error,
    ...now,
    isEdited: !!draft,
    hasConflict: !!draft && !!live && draft.hash !== live.hash && !isSaving,
    isSaving,
    load,
    write,
    save,
    discard() {
      keepDraft(id, null);
      return () => keepDraft(id, draft);
    },
    rebase: () => keepDraft(id, { ...drafts.value[id], hash: live.hash }),
  };
}

// rollBack makes the text of an earlier version the newest one, if the newest one has still this tag. It gives the new tag with the answer.
export async function rollBack(id, version, tag) {
  const body = { version_id: version, author: by() };
  const done = await exchange(object(id, '/rollback'), sending('POST', body, { 'If-Match': tag }));
  return { ...done.body, tag: done.tag };
}

// undo takes a save back, and the draft that was saved is a draft again.
export async function undo(id, { before, sent, tag }) {
  const done = await rollBack(id, before, tag);
  keepDraft(id, { ...sent, ...drafts.value[id], hash: JSON.parse(done.tag) });
}

// begin gives a new object a script to begin with, until the function that it gives is called. It is forgotten if nobody has changed it.
function begin(id, path) {
  let starter;
  let over = false;
  const put = text => {
    if (over || drafts.value[id]) return;
    starter = text.replaceAll('OBJECT', id);
    keepDraft(id, { text: starter, files: {}, path });
  };
  if (!drafts.value[id]) ask('/console/-/starter.lua').then(put, error => say(error.message, { bad: true }));
  return () => {
    over = true;
    if (starter && drafts.value[id]?.text === starter) keepDraft(id, null);
  };
}
