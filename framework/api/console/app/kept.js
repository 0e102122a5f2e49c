// What this browser keeps, by names that begin with "station.". It may have no room, and an older console may have written it.

// kept gives a value, or other if there is none that can be read. What is in sessionStorage lasts as long as the tab.
export function kept(name, other, where = localStorage) {
  try {
    return JSON.parse(where[name]);
  } catch {
    return other;
  }
}

// keep stores a value, or forgets it if it is null. It gives whether there was room.
export function keep(name, value, where = localStorage) {
  try {
    if (value === null) delete where[name];
    else where[name] = JSON.stringify(value);
    return true;
  } catch {
    return false;
  }
}
