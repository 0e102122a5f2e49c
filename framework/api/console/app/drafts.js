// Edits that are not saved yet. They stay in this browser, so that no click and no reload loses them, and all of its tabs show them.
import { signal } from '../lib/preact.js';
import { keep, kept } from './kept.js';
import { dictionary, say } from './ui.js';

const prefix = 'station.draft.'; // each has a key of its own, so that two tabs can write at once

// drafts has them by the object: { text, files, hash }. text is the script, files has the embedded files that were changed, by their names,
// and hash is that of the version that somebody began with. That of a new object has the path of its file instead.
export const drafts = signal(dictionary());

function show(id, draft) {
  const { [id]: _, ...others } = drafts.value;
  drafts.value = dictionary(others, draft && { [id]: draft });
}

const take = name => name?.startsWith(prefix) && show(name.slice(prefix.length), kept(name));
Object.keys(localStorage).forEach(take);
addEventListener('storage', event => take(event.key)); // another tab has written it

let full = false;

// keepDraft stores a draft, or forgets it if there is none.
export function keepDraft(id, draft) {
  show(id, draft);
  const isKept = keep(prefix + id, draft);
  if (!isKept && !full) say('This browser has no room for more edits. Save yours before you close this tab.', { bad: true });
  full = !isKept;
}
