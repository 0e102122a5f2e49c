// Groups the live version's errors and warnings from the last hour by source line.
import { useEffect, useState } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { follow } from './live.js';
import { pageOf } from './route.js';
import { now } from './store.js';
import { toast } from './ui.js';
import { join } from './tail.js';
import { ago, number, parseError, withoutLocation } from './format.js';

const hour = 3600e3;
const maxEntries = 1000;
const levels = 'warning,error,critical';

// useLineErrors returns marks for the editor (see marks.js).
export function useLineErrors(id, path, version) {
  const [entries, setEntries] = useState([]); // newest first
  useEffect(() => {
    if (!version) return undefined;
    setEntries([]);
    const wanted = e => e.source_version === version && lineIn(path, e.message, e.line);
    const add = more =>
      setEntries(old => {
        const all = join(old, more.filter(wanted));
        return all.length === old.length ? old : all.slice(0, maxEntries);
      });
    const read = async () => {
      const since = new Date(Date.now() - hour).toISOString();
      const page = await apiFetch(object(id, '/logs', { level: levels, source_version: version, since, limit: maxEntries }));
      add(page.logs);
    };
    return follow(
      event => {
        if (event.reset) read().catch(error => toast(error.message, { isError: true }));
        if (event.logs) add(event.logs);
      },
      { objects: [id], logs: { level: levels } },
    );
  }, [id, version]);
  return marksOf(id, path, version, entries);
}

// lineIn returns an error's line number if the error is in the script at path.
export function lineIn(path, message, line) {
  return (parseError(message).path ?? path) === path ? line : undefined;
}

function marksOf(id, path, version, entries) {
  const lines = new Map();
  for (const e of entries) {
    if (now.value - Date.parse(e.timestamp) > hour) break;
    const line = lineIn(path, e.message, e.line);
    if (!lines.has(line)) lines.set(line, []);
    lines.get(line).push(e);
  }
  return [...lines].map(([line, found]) => ({
    line,
    kind: found.some(e => e.level !== 'WARNING') ? 'error' : 'warning',
    text: `${times(found, entries.length === maxEntries)}${withoutLocation(found[0].message)} · ${ago(Date.parse(found[0].timestamp))}`,
    to: pageOf.object(id, 'log', { level: levels, line, source_version: version }),
  }));
}

// times formats an error count. more means that the count is a lower bound.
function times(found, more) {
  if (found.length === 1 && !more) return '';
  const n = number(found.length) + (more ? '+' : '');
  return found.every(e => e.message === found[0].message) ? `${n} × ` : `${n} errors, latest: `;
}
