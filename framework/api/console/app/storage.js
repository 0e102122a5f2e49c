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
