// What several pages show. All of it comes by the one connection of live.js.
import { signal, computed, batch } from '../lib/preact.js';
import { ask, query } from './api.js';
import { follow } from './live.js';

export const objects = signal(null); // as in /api/objects?details=true, sorted by id: the first mostObjects of them
export const cut = signal(false); // whether there are more objects
export const stations = signal(null); // as in /api/cluster/stations
export const stats = signal(null); // as in /api/stats: the last hour of all objects, and of the 100 with most errors
export const summary = signal(null); // as in /health/summary
export const station = signal(null); // as in /api/cluster/info: the station that was asked
export const failure = signal(null); // why objects could not be read
export const now = signal(Date.now()); // for "2 min ago"; moves every 5 s

const mostObjects = 10_000; // 2 MB
const pageSize = 1000;

export const byID = computed(() => new Map(objects.value?.map(o => [o.object_id, o])));

// problemsByID maps each object ID to its problems in the health summary.
export const problemsByID = computed(() => {
  const found = new Map();
  for (const problem of summary.value?.problems || []) {
    if (!problem.object_id) continue;
    if (!found.has(problem.object_id)) found.set(problem.object_id, []);
    found.get(problem.object_id).push(problem);
  }
  return found;
});

// isFailing says whether the newest version of an object has errors now, or its jobs have failed.
export const isFailing = id => !!problemsByID.value.get(id)?.some(r => r.state === 'critical' || r.kind === 'errors');

// failing has the ids of these objects, the worst first.
export const failing = computed(() => [...problemsByID.value.keys()].filter(isFailing));

// errorsOf gives the errors of an object in the last hour.
export const errorsOf = computed(() => new Map(stats.value?.objects.map(o => [o.object_id, o.errors])));

// program is the version of the station that was asked.
export const program = computed(() => stations.value?.find(s => s.station_id === station.value?.station_id)?.version);

// ---- the list of objects ----
let late; // rows that came while the list was read; null if it is not being read
let old = true; // the list has to be read again

async function load() {
  const mine = (late = []);
  old = false;
  try {
    const [list, info] = await Promise.all([readObjects(), ask('/api/cluster/info')]);
    if (late !== mine) return; // a later reset reads it anew
    late = null;
    batch(() => {
      objects.value = list;
      station.value = info;
      failure.value = null;
      if (mine.length) change(mine);
    });
  } catch (error) {
    if (late !== mine) return;
    late = null;
    old = true; // the next event tries again
    failure.value = error;
  }
}

async function readObjects() {
  const list = [];
  let cursor;
  do {
    const page = await ask('/api/objects?' + query({ details: 'true', limit: pageSize, cursor }));
    list.push(...page.objects);
    cursor = page.next_cursor;
  } while (cursor && list.length < mostObjects);
  cut.value = !!cursor;
  return list;
}

function change(rows) {
  const next = new Map(byID.value);
  const last = cut.value ? objects.value.at(-1).object_id : null; // of what is listed
  for (const row of rows) {
    const before = next.get(row.object_id);
    if (row.deleted) next.delete(row.object_id);
    else if (before || !last || row.object_id < last)
      next.set(row.object_id, {
        ...before,
        ...row,
        changed_at: before?.version === row.version ? before.changed_at : new Date().toISOString(),
      });
  }
  objects.value = [...next.values()].sort((a, b) => (a.object_id < b.object_id ? -1 : 1));
}

export function begin() {
  follow(event => {
    if (event.reset || (old && !late)) load();
    if (event.objects && late) late.push(...event.objects);
    else if (event.objects && objects.value) change(event.objects);
    if (event.stations) stations.value = event.stations;
    if (event.stats) stats.value = event.stats;
    if (event.summary) summary.value = event.summary;
  });
  setInterval(() => {
    if (!document.hidden) now.value = Date.now();
  }, 5000);
}
