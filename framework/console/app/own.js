// Plain objects as maps. Their keys come from users, and may be names that every object inherits, such as "constructor".

// own returns the value that a map itself has for a key, or undefined.
export const own = (map, key) => (Object.hasOwn(map, key) ? map[key] : undefined);

// dictionary merges maps into one that inherits nothing.
export const dictionary = (...maps) => Object.assign(Object.create(null), ...maps);
