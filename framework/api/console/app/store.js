// Data that several pages share, kept current by live.js.
import { signal, computed, batch } from '../lib/preact.js';
import { apiFetch, query } from './api.js';
import { follow } from './live.js';
import { me } from './session.js';

export const objects = signal(null); // from /api/objects?details=true, sorted by ID, up to maxObjects
export const modules = signal([]); // from /api/modules, sorted by ID
export const truncated = signal(false); // whether the list is incomplete
export const stations = signal(null); // from /api/cluster/stations
export const stats = signal(null); // from /api/stats: last-hour totals and the 100 objects with the most errors
export const summary = signal(null); // from /health/summary
export const station = signal(null); // from /api/cluster/info: the station that serves the console; null for a limited token
export const failure = signal(null); // the error from loading objects
export const now = signal(Date.now()); // for relative times; updated every 5 s

const maxObjects = 10_000; // 2 MB
const pageSize = 1000;

export const byID = computed(() => new Map(objects.value?.map(o => [o.object_id, o])));

export const modulesByID = computed(() => new Map(modules.value.map(m => [m.object_id, m])));

// versionOf returns the live version of an object or module.
export const versionOf = id => (byID.value.get(id) || modulesByID.value.get(id))?.version;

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

// isFailing reports whether an object's latest version has recent errors or failed jobs.
export const isFailing = id => !!problemsByID.value.get(id)?.some(r => r.state === 'critical' || r.kind === 'errors');

// failing lists the IDs of failing objects, worst first.
export const failing = computed(() => [...problemsByID.value.keys()].filter(isFailing));

// errorsOf maps object IDs to their error counts for the last hour.
export const errorsOf = computed(() => new Map(stats.value?.objects.map(o => [o.object_id, o.errors])));

export const stationVersion = computed(() => stations.value?.find(s => s.station_id === station.value?.station_id)?.version);

// ---- object list ----
let pendingRows; // updates received during a load; null when not loading
let stale = true;

async function load() {
  const rows = (pendingRows = []);
  stale = false;
  try {
    const [list, info] = await Promise.all([readObjects(), me.only ? null : apiFetch('/api/cluster/info')]);
    if (pendingRows !== rows) return; // superseded by a later load
    pendingRows = null;
    batch(() => {
      objects.value = list;
      station.value = info;
      failure.value = null;
      if (rows.length) change(rows);
    });
  } catch (error) {
    if (pendingRows !== rows) return;
    pendingRows = null;
    stale = true; // retry on the next event
    failure.value = error;
  }
}

async function readObjects() {
  const list = [];
  let cursor;
  do {
    const page = await apiFetch('/api/objects?' + query({ details: 'true', limit: pageSize, cursor }));
    list.push(...page.objects);
    cursor = page.next_cursor;
  } while (cursor && list.length < maxObjects);
  truncated.value = !!cursor;
  return list;
}

function change(rows) {
  const next = new Map(byID.value);
  const last = truncated.value ? objects.value.at(-1).object_id : null;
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

// ---- module list ----
let moduleLoads = 0;
let modulesStale = false;

async function loadModules() {
  const load = ++moduleLoads;
  modulesStale = false;
  try {
    const list = await apiFetch('/api/modules');
    if (load === moduleLoads) modules.value = list.modules;
  } catch {
    modulesStale = true; // retry on the next event; live.js reports an outage
  }
}

export function startStore() {
  follow(event => {
    if (event.reset || (stale && !pendingRows)) load();
    if (event.objects && pendingRows) pendingRows.push(...event.objects);
    else if (event.objects && objects.value) change(event.objects);
    const usersChanged = event.objects && modules.value.length > 0;
    if (event.reset || event.modules || usersChanged || modulesStale) loadModules();
    if (event.stations) stations.value = event.stations;
    if (event.stats) stats.value = event.stats;
    if (event.summary) summary.value = event.summary;
  });
  setInterval(() => {
    if (!document.hidden) now.value = Date.now();
  }, 5000);
}
