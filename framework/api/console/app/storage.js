// Stores JSON in browser storage, under keys that start with "station.". Storage may be full or hold data from an older console.

// loadLocal returns a stored value, or fallback if the value is missing or invalid.
export function loadLocal(name, fallback, storage = localStorage) {
  try {
    return JSON.parse(storage[name]);
  } catch {
    return fallback;
  }
}

// saveLocal stores a value, or deletes the key if value is null. It returns false if storage is full.
export function saveLocal(name, value, storage = localStorage) {
  try {
    if (value === null) delete storage[name];
    else storage[name] = JSON.stringify(value);
    return true;
  } catch {
    return false;
  }
}

// ---- ownership ----
// The stored data belongs to one login at a time, so that it cannot reach the next user of a shared browser.
const ownerKey = 'station.owner';
const sharedKeys = ['station.theme', 'station.widths'];

// storageOwner returns the name of the token that owns the stored data, or null.
export const storageOwner = (storage = localStorage) => loadLocal(ownerKey, null, storage);

// claimStorage makes a token the owner, and deletes any other owner's data. If name is null, there is no new owner.
export function claimStorage(name) {
  for (const storage of [localStorage, sessionStorage]) {
    if (name && storageOwner(storage) === name) continue;
    for (const key of Object.keys(storage)) if (!sharedKeys.includes(key)) storage.removeItem(key);
    saveLocal(ownerKey, name, storage);
  }
}

// onOwnerChange deletes this tab's data and calls run when another tab changes the owner.
export function onOwnerChange(run) {
  addEventListener('storage', event => {
    if (event.key !== ownerKey || storageOwner() === storageOwner(sessionStorage)) return;
    sessionStorage.clear();
    run();
  });
}

// hasUnsavedEdits reports whether drafts.js or value.js has stored an edit.
export const hasUnsavedEdits = () =>
  Object.keys(localStorage).some(key => key.startsWith('station.draft.')) ||
  loadLocal('station.values', [], sessionStorage).length > 0;
