// Manages an object's live source and the user's draft.
import { batch, useEffect, useRef, useState } from '../lib/preact.js';
import { apiFetch, fetchWithTag, object, jsonOptions } from './api.js';
import { drafts, saveDraft } from './drafts.js';
import { useRetry } from './live.js';
import { versionOf } from './store.js';
import { confirmAction, toast } from './ui.js';

const read = async id => ({ files: {}, ...(await apiFetch(object(id, '/source'))) });
const emptySource = { source: '', files: {}, version: 0 };
const starterModule = 'local M = {}\n\nreturn M\n';

// embeddedIn returns the names of the files that a script embeds.
export function embeddedIn(script) {
  const found = script.replace(/--.*/g, '').matchAll(/\bembed\s*\(?\s*(?:"([^"\n]+)"|'([^'\n]+)'|\[\[([^\]\n]+)\]\])/g);
  return [...new Set([...found].map(([, a, b, c]) => a || b || c))];
}

// sourceOf converts a draft to the API's format. Files that are no longer embedded are omitted, but stay in the draft.
export function sourceOf({ text, files }) {
  const names = embeddedIn(text).filter(name => Object.hasOwn(files, name));
  return { code: text, files: Object.fromEntries(names.map(name => [name, files[name]])) };
}

const isSame = (draft, live) =>
  draft.text === live.source && Object.entries(draft.files).every(([name, text]) => text === live.files[name]);

// useSource returns:
//   live               the latest version: { source, files, version, hash, warnings }
//   text, files        the script and its embedded files, including edits
//   isEdited           whether there is a draft
//   hasConflict        whether another version was saved since the draft was created
//   write(text, file)  edits the script or an embedded file
//   discard()          drops the draft and returns a function that restores it
//   rebase()           bases the draft on the latest version
//   save(message)      returns the response, plus the data that rollBackSave needs
export function useSource({ id, path, isNew }) {
  const version = versionOf(id);
  const [live, setLive] = useState(isNew ? emptySource : null);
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
        if (drafts.value[id] && isSame(drafts.value[id], next)) saveDraft(id, null);
      });
    } catch (error) {
      setError(error);
    }
  };
  useEffect(() => {
    if (isNew || isReading.current || (live && !(version > live.version))) return;
    isReading.current = true;
    load().finally(() => (isReading.current = false));
  }, [isNew, version, live]);
  useRetry(error, load);

  const now = { text: draft?.text ?? live?.source, files: { ...live?.files, ...draft?.files } };
  useEffect(() => (isNew ? startDraft(id, path) : undefined), []); // clean up on unmount only, not after a save
  useEffect(() => {
    if (!isNew || !live?.version) return;
    saveDraft(id, { ...now, path }); // the object was deleted; keep its source as a draft
    setLive(emptySource);
  }, [isNew]);

  const write = (text, file) => {
    const old = drafts.value[id] || { text: live.source, files: {}, hash: live.hash };
    const next = file ? { ...old, files: { ...old.files, [file]: text } } : { ...old, text };
    saveDraft(id, isSame(next, live) && !isNew ? null : next);
  };
  const save = async message => {
    const sent = drafts.value[id];
    const body = {
      ...sourceOf(sent),
      path: isNew ? path : undefined,
      message: message || undefined,
    };
    setSaving(true);
    try {
      const condition = sent.hash && { 'If-Match': `"${sent.hash}"` };
      const send = force => fetchWithTag(object(id, '/source'), jsonOptions('PUT', { ...body, force }, condition));
      const { body: done, tag } = await changeCode(send, 'Force the save');
      const newest = await read(id); // another client may have saved since
      batch(() => {
        const edited = drafts.value[id]; // the user may have kept typing
        setLive(newest);
        saveDraft(id, edited && edited !== sent && !isSame(edited, newest) ? { ...edited, hash: JSON.parse(tag) } : null);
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
      saveDraft(id, null);
      return () => saveDraft(id, draft);
    },
    rebase: () => saveDraft(id, { ...drafts.value[id], hash: live.hash }),
  };
}

const forceQuestions = { past_migration: 'Go back past a migration?', instance_loss: 'Risk the loss of instances?' };

// changeCode calls send(force) and shows the notes of the response. If force would override a refusal, it asks the user first.
async function changeCode(send, label) {
  const done = await send().catch(async error => {
    const question = forceQuestions[error.code];
    if (!question || !(await confirmAction(question, error.message, label))) throw error;
    return send(true);
  });
  const { notes } = done.body;
  if (notes) toast(notes.map(note => note.message).join(' '), { isError: notes.some(note => note.warning) });
  return done;
}

// rollBack goes back to an earlier version if the current ETag matches tag. It returns the response and the new ETag.
export async function rollBack(id, version, tag) {
  const send = force =>
    fetchWithTag(object(id, '/rollback'), jsonOptions('POST', { version_id: version, force }, { 'If-Match': tag }));
  const done = await changeCode(send, 'Force the rollback');
  return { ...done.body, tag: done.tag };
}

// rollBackSave reverts a save and brings back its draft.
export async function rollBackSave(id, { before, sent, tag }) {
  const done = await rollBack(id, before, tag);
  saveDraft(id, { ...sent, ...drafts.value[id], hash: JSON.parse(done.tag) });
}

// startDraft creates a draft from the new-object template. The returned cleanup function discards the draft if unedited.
function startDraft(id, path) {
  let starter;
  let canceled = false;
  const put = text => {
    if (canceled || drafts.value[id]) return;
    starter = text.replaceAll('OBJECT', id);
    saveDraft(id, { text: starter, files: {}, path });
  };
  if (path.startsWith('lib/')) put(path.endsWith('.lua') ? starterModule : '\n');
  else if (!drafts.value[id]) apiFetch('/console/-/starter.lua').then(put, error => toast(error.message, { isError: true }));
  return () => {
    canceled = true;
    if (starter && drafts.value[id]?.text === starter) saveDraft(id, null);
  };
}
