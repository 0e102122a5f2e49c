// Groups the live version's errors and warnings from the last hour by source line.
import { useEffect, useState } from '../lib/preact.js';
import { apiFetch, object, query } from './api.js';
import { follow } from './live.js';
import { pageOf } from './route.js';
import { modulesByID, now, versionOf } from './store.js';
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
    // A module's errors are in the logs of the objects that use it.
    const filter = isModule(path) ? { level: levels, q: path + ':' } : { level: levels };
    const wanted = e => (isModule(path) ? parseError(e.message).path === path : e.source_version === version && lineOf(path, e));
    const add = more =>
      setEntries(old => {
        const all = join(old, more.filter(wanted));
        return all.length === old.length ? old : all.slice(0, maxEntries);
      });
    const read = async () => {
      const since = new Date(Date.now() - hour).toISOString();
      const fields = { ...filter, since, limit: maxEntries };
      const page = await apiFetch(
        isModule(path) ? '/api/logs?' + query(fields) : object(id, '/logs', { ...fields, source_version: version }),
      );
      add(page.logs);
    };
    return follow(
      event => {
        if (event.reset) read().catch(error => toast(error.message, { isError: true }));
        if (event.logs) add(event.logs);
      },
      { objects: isModule(path) ? [] : [id], logs: filter },
    );
  }, [id, version]);
  return marksOf(id, path, version, isModule(path) ? ofLiveUsers(id, version, entries) : entries);
}

const isModule = path => path.startsWith('lib/');
const lineOf = (path, e) => (isModule(path) ? parseError(e.message).line : lineIn(path, e.message, e.line));

// ofLiveUsers returns the entries that come from the live versions of objects that use the given version of a module.
function ofLiveUsers(id, version, entries) {
  const users = new Map(modulesByID.value.get(id)?.users.map(user => [user.object_id, user.module_version]));
  return entries.filter(e => users.get(e.object_id) === version && e.source_version === versionOf(e.object_id));
}

// lineIn returns an error's line number if the error is in the script at path.
export function lineIn(path, message, line) {
  return (parseError(message).path ?? path) === path ? line : undefined;
}

function marksOf(id, path, version, entries) {
  const lines = new Map();
  for (const e of entries) {
    if (now.value - Date.parse(e.timestamp) > hour) break;
    const line = lineOf(path, e);
    if (!lines.has(line)) lines.set(line, []);
    lines.get(line).push(e);
  }
  return [...lines].map(([line, found]) => ({
    line,
    kind: found.some(e => e.level !== 'WARNING') ? 'error' : 'warning',
    text: `${times(found, entries.length === maxEntries)}${withoutLocation(found[0].message)} · ${ago(Date.parse(found[0].timestamp))}`,
    to: isModule(path)
      ? pageOf.logs({ level: levels, q: `${path}:${line}:` })
      : pageOf.object(id, 'log', { level: levels, line, source_version: version }),
  }));
}

// times formats an error count. more means that the count is a lower bound.
function times(found, more) {
  if (found.length === 1 && !more) return '';
  const n = number(found.length) + (more ? '+' : '');
  return found.every(e => e.message === found[0].message) ? `${n} × ` : `${n} errors, latest: `;
}
