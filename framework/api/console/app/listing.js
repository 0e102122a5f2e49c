// Paginated lists that reload when their data changes.
import { html, useEffect, useState } from '../lib/preact.js';
import { follow, useRetry } from './live.js';

// useListing calls read(signal) initially and whenever affected(event) returns any names. Reloads are at least 1 to 5 s apart,
// depending on load time. The hook returns read's result plus { changed, round }, or { error, reload } on failure.
export function useListing(id, read, affected, deps) {
  const [found, setFound] = useState({});
  useEffect(() => {
    const controller = new AbortController();
    let timer, reading, stale;
    let changed = new Set();
    const load = async () => {
      stale = true;
      if (reading) return;
      [reading, stale] = [true, false];
      const changedNames = changed;
      changed = new Set();
      const startedAt = performance.now();
      const next = await read(controller.signal).catch(error => ({ error }));
      if (controller.signal.aborted) return;
      setFound(old =>
        next.error
          ? { ...old, error: next.error, reload: load }
          : { ...next, changed: changedNames, round: (old.round || 0) + 1 },
      );
      const release = () => {
        reading = false;
        if (stale) load();
      };
      timer = setTimeout(release, Math.min(5e3, Math.max(1e3, 20 * (performance.now() - startedAt))));
    };
    const on = event => {
      const names = affected(event);
      for (const name of names) changed.add(name);
      if (event.reset || names.length) load();
    };
    const stop = follow(on, { objects: [id] });
    return () => {
      controller.abort();
      clearTimeout(timer);
      stop();
    };
  }, [id, ...deps]);
  useRetry(found.error, found.reload);
  return found;
}

// flash returns the class for a changed row. Two classes alternate to restart the animation.
export const flash = (found, name) => (found.changed?.has(name) ? `flash${found.round % 2}` : '');

// Pages shows the pagination buttons. cursors is the stack of cursors up to the current page.
export const Pages = ({ cursors, next, onMove }) =>
  (next || cursors.length > 0) &&
  html`<nav class="row pages" aria-label="Pagination">
    <button disabled=${!cursors.length} onClick=${() => onMove(cursors.slice(0, -1))}>Previous page</button>
    <button disabled=${!next} onClick=${() => onMove([...cursors, next])}>Next page</button>
  </nav>`;
