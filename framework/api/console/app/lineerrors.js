// What the log says of the lines of a script: the errors and warnings of its live version in the last hour.
import { useEffect, useState } from '../lib/preact.js';
import { ask, object } from './api.js';
import { follow } from './live.js';
import { pageOf } from './route.js';
import { now } from './store.js';
import { say } from './ui.js';
import { join } from './tail.js';
import { ago, number, placed, withoutPlace } from './words.js';

const hour = 3600e3;
const mostEntries = 1000;
const levels = 'warning,error,critical';

// useLineErrors gives marks for the editor, see marks.js. Nothing is read without a version.
export function useLineErrors(id, path, version) {
  const [entries, setEntries] = useState([]); // newest first
  useEffect(() => {
    if (!version) return undefined;
    setEntries([]);
    const wanted = e => e.source_version === version && lineIn(path, e.message, e.line);
    const add = more =>
      setEntries(old => {
        const all = join(old, more.filter(wanted));
        return all.length === old.length ? old : all.slice(0, mostEntries);
      });
    const read = async () => {
      const since = new Date(Date.now() - hour).toISOString();
      const page = await ask(object(id, '/logs', { level: levels, source_version: version, since, limit: mostEntries }));
      add(page.logs);
    };
    return follow(
      event => {
        if (event.reset) read().catch(error => say(error.message, { bad: true }));
        if (event.logs) add(event.logs);
      },
      { objects: [id], logs: { level: levels } },
    );
  }, [id, version]);
  return marksOf(id, path, version, entries);
}

// lineIn gives the line of a script that an error names. Its message begins with the place, which may be in a module.
export function lineIn(path, message, line) {
  return (placed(message).path ?? path) === path ? line : undefined;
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
    text: `${times(found, entries.length === mostEntries)}${withoutPlace(found[0].message)} · ${ago(Date.parse(found[0].timestamp))}`,
    to: pageOf.object(id, 'log', { level: levels, line, source_version: version }),
  }));
}

// times says how often a line had an error; there may be more than were read.
function times(found, more) {
  if (found.length === 1 && !more) return '';
  const n = number(found.length) + (more ? '+' : '');
  return found.every(e => e.message === found[0].message) ? `${n} × ` : `${n} errors, the last one: `;
}
