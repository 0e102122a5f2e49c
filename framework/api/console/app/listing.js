// Lists that are read in pages, and again when something in them changes.
import { html, useEffect, useState } from '../lib/preact.js';
import { follow, useReturn } from './live.js';

// useListing reads something of an object, and again when a change concerns it: at once, then at most every second, and the less often the
// longer it takes, but after 5 s at the latest. concerns gives the names that an event of live.js has changed there. What read gives comes
// back with them as changed and the number of the round, or with the error of the last try, and again to try once more. deps are as for
// useEffect.
export function useListing(id, read, concerns, deps) {
  const [found, setFound] = useState({});
  useEffect(() => {
    let over, timer, reading, stale;
    let changed = new Set();
    const look = async () => {
      stale = true;
      if (reading) return;
      [reading, stale] = [true, false];
      const news = changed;
      changed = new Set();
      const began = performance.now();
      const next = await read().catch(error => ({ error }));
      if (over) return;
      setFound(old =>
        next.error ? { ...old, error: next.error, again: look } : { ...next, changed: news, round: (old.round || 0) + 1 },
      );
      const rest = () => {
        reading = false;
        if (stale) look();
      };
      timer = setTimeout(rest, Math.min(5e3, Math.max(1e3, 20 * (performance.now() - began))));
    };
    const on = event => {
      const names = concerns(event);
      for (const name of names) changed.add(name);
      if (event.reset || names.length) look();
    };
    const stop = follow(on, { objects: [id] });
    return () => {
      over = true;
      clearTimeout(timer);
      stop();
    };
  }, [id, ...deps]);
  useReturn(found.error, found.again);
  return found;
}

// flash marks what a round has changed: by turns in one of two ways, so that the animation begins anew.
export const flash = (found, name) => (found.changed?.has(name) ? `flash${found.round % 2}` : '');

// Pages leads through a list. cursors are those of the pages that lead to this one.
export const Pages = ({ cursors, next, onMove }) =>
  (next || cursors.length > 0) &&
  html`<nav class="row pages" aria-label="Pages">
    <button disabled=${!cursors.length} onClick=${() => onMove(cursors.slice(0, -1))}>Previous page</button>
    <button disabled=${!next} onClick=${() => onMove([...cursors, next])}>Next page</button>
  </nav>`;
