// Unsaved edits. They are kept in localStorage, so they survive reloads and are shared between tabs.
import { signal } from '../lib/preact.js';
import { saveLocal, loadLocal } from './storage.js';
import { dictionary, toast } from './ui.js';

const prefix = 'station.draft.'; // one key per draft, so that tabs can write concurrently

// drafts maps object IDs to { text, files, hash }: the script, the edited embedded files and the base version's hash. A new
// object's draft has a path but no hash.
export const drafts = signal(dictionary());

function show(id, draft) {
  const { [id]: _, ...others } = drafts.value;
  drafts.value = dictionary(others, draft && { [id]: draft });
}

const loadDraft = name => name?.startsWith(prefix) && show(name.slice(prefix.length), loadLocal(name));
Object.keys(localStorage).forEach(loadDraft);
addEventListener('storage', event => loadDraft(event.key)); // changes from other tabs

let full = false;

// saveDraft stores a draft, or removes it if draft is null.
export function saveDraft(id, draft) {
  show(id, draft);
  const isSaved = saveLocal(prefix + id, draft);
  if (!isSaved && !full) toast('Browser storage is full. Save your changes before you close this tab.', { isError: true });
  full = !isSaved;
}
