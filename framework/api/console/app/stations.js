// The stations: who is there and how they do, and which objects run where.
import { html } from '../lib/preact.js';
import { ask, send } from './api.js';
import { objects, station, stations, summary } from './store.js';
import { Time, bytes, count, number } from './words.js';
import { Waiting, say, sure, useLoad } from './ui.js';
import { Homes } from './homes.js';
import { Conflicts } from './conflicts.js';

export function Stations() {
  const all = stations.value;
  if (!all) return html`<div class="page"><${Waiting} /></div>`;
  if (all.length === 1 && !all[0].cluster_address) return html`<${Alone} s=${all[0]} />`;
  return html`<div class="page stations">
    <h1>${count(all.length, 'station')}</h1>
    <div class="sideways">
      <table class="list members">
        <thead>
          <tr>
            <th>Station</th>
            <th>State</th>
            <th class="num wide">Objects</th>
            <th class="num wide">Behind</th>
            <th class="num wide">CPU</th>
            <th class="num wide">Memory</th>
            <th class="wide">Version</th>
            <th><span class="hidden">Actions</span></th>
          </tr>
        </thead>
        <tbody>
          ${all.map(s => html`<${Row} key=${s.station_id} s=${s} all=${all} />`)}
        </tbody>
      </table>
    </div>
    <${Conflicts} all=${all} />
    <${Homes} all=${all} />
    <${Processes}><small>of ${station.value?.station_id}, which has <${Disk} /> on its disk</small><//>
  </div>`;
}

// ---- how a station does ----
const words = {
  plugin: 'a plugin is unhealthy',
  disk: 'the disk is almost full',
  cluster: 'has a cluster problem',
  replication: 'behind',
  cpu: 'busy',
};

const problemsOf = s => (summary.value?.problems || []).filter(r => r.station_id === s.station_id && !r.object_id);

// stateOf gives a tone and a few words.
function stateOf(s, all) {
  if (!s.is_active) return s.is_drained && !s.homes ? ['', 'drained, and off'] : ['err', 'does not answer'];
  const [problem] = problemsOf(s).filter(r => words[r.kind]);
  if (problem?.state === 'critical') return ['err', words[problem.kind]];
  if (s.is_drained) {
    const left = s.homes + all.reduce((sum, other) => sum + other.taking_over, 0); // these need its copy until they run
    return left ? ['warn', `draining, ${number(left)} left`] : ['', 'drained: you can stop it'];
  }
  if (s.is_syncing) return ['warn', 'syncing'];
  if (problem) return ['warn', words[problem.kind]];
  if (s.lag_seconds > 1) return ['warn', 'behind'];
  if (s.metrics.cpu_percent >= 95) return ['warn', 'busy'];
  return ['ok', 'healthy'];
}

const State = ({ s, all }) => {
  const [tone, text] = stateOf(s, all);
  return html`<span class="state ${tone}">${text}</span>
    ${problemsOf(s).map(r => html`<p key=${r.kind} class="why">${r.message}</p>`)}`;
};

const percent = n => `${Math.round(n)} %`;

// runs counts the objects of a station as they are listed below. Its own number counts modules, too, and is right if the list is cut.
const runs = s =>
  objects.value?.length === s.metrics.object_count ? objects.value.filter(o => o.home === s.station_id).length : s.homes;

function Row({ s, all }) {
  const about = [s.is_master && 'leads', s.station_id === station.value?.station_id && 'this one'].filter(Boolean).join(', ');
  return html`<tr>
    <th scope="row"><b>${s.station_id}</b> <small>${about}</small><br /><small>${s.cluster_address}</small></th>
    <td class="how"><${State} s=${s} all=${all} /></td>
    <td class="num wide">${number(runs(s))}</td>
    <td class="num wide">${s.is_active ? `${s.lag_seconds.toFixed(s.lag_seconds ? 1 : 0)} s` : '–'}</td>
    <td class="num wide">${s.is_active ? percent(s.metrics.cpu_percent) : '–'}</td>
    <td class="num wide">${s.is_active ? percent(s.metrics.memory_percent) : '–'}</td>
    <td class="wide">${s.version}</td>
    <td class="act"><div class="row end"><${Actions} s=${s} /></div></td>
  </tr>`;
}

// ---- what one can do with it ----
// order sends something to the cluster, and then reads how the stations are.
async function order(path, body) {
  try {
    await send('/api/cluster/' + path, 'POST', body);
    stations.value = (await ask('/api/cluster/stations')).stations;
  } catch (error) {
    say(error.message, { bad: true });
  }
}

function Actions({ s }) {
  const station_id = s.station_id;
  const drain = async () => {
    const text = `The other stations take over its ${count(runs(s), 'object')}, and it gets none until you use it again. Callers wait for a moment at most.`;
    if (await sure(`Drain ${station_id}?`, text, 'Drain')) order('drain', { station_id });
  };
  const remove = async () => {
    const text = `Do this only if ${station_id} is permanently gone. The others take over its objects and stop talking to it. Changes that only it has are lost. It can come back only as a new station, with an empty data folder.`;
    if (await sure(`Remove ${station_id} from the cluster?`, text, 'Remove')) order('remove', { station_id });
  };
  return html`
    ${
      s.is_drained
        ? html`<button aria-label="Use again: ${station_id}" onClick=${() => order('drain', { station_id, undo: true })}>Use again</button>`
        : s.is_active && html`<button aria-label="Drain ${station_id}" onClick=${drain}>Drain</button>`
    }
    ${!s.is_active && html`<button class="danger" aria-label="Remove ${station_id}" onClick=${remove}>Remove</button>`}
  `;
}

// Disk says how much room there is on the station that was asked.
function Disk() {
  const [disk] = useLoad(() => ask('/api/objects?limit=1&sizes=true').then(answer => answer.disk), []);
  return disk && `${bytes(disk.free)} of ${bytes(disk.total)} free`;
}

// ---- one station alone ----
function Alone({ s }) {
  const facts = {
    State: html`<${State} s=${s} all=${[s]} />`,
    Objects: number(s.homes),
    CPU: percent(s.metrics.cpu_percent),
    Memory: percent(s.metrics.memory_percent),
    Disk: html`<${Disk} />`,
    Address: s.url,
    Version: s.version,
  };
  return html`<div class="page stations">
    <h1>${s.station_id}</h1>
    <dl class="facts">${Object.entries(facts).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>
    <${Processes} />
    <section>
      <h2>More stations</h2>
      <p class="quiet">This station works alone: no other machine has a replica of its data. Make it the first of a cluster with this command. It
        prints what to run on the others, and CLUSTER.md says more.</p>
      <pre class="command">station cluster init</pre>
    </section>
  </div>`;
}

// ---- its processes ----
function Processes({ children }) {
  const about = stations.value.find(s => s.station_id === station.value?.station_id);
  const pluginProblems = about ? problemsOf(about).filter(r => r.kind === 'plugin').length : 0;
  const [plugins] = useLoad(() => ask('/api/plugins').then(answer => answer.plugins), [pluginProblems, station.value]);
  return html`<section>
    <h2>Processes ${children}</h2>
    <table class="list">
      <thead><tr><th>Plugin</th><th>State</th><th class="num">Restarts</th><th class="wide">Since</th></tr></thead>
      <tbody>${plugins?.map(p => html`<${Plugin} key=${p.kind + p.name} p=${p} />`)}</tbody>
    </table>
  </section>`;
}

const Plugin = ({ p }) =>
  html`<tr>
    <th scope="row"><b>${p.kind}</b> <small>${p.name}</small></th>
    <td>
      <span class="state ${p.healthy ? 'ok' : 'err'}">${p.healthy ? 'healthy' : 'unhealthy'}</span>
      ${!p.healthy && html`<p class="why">${p.problem}</p>`}
    </td>
    <td class="num">${p.restarts}</td>
    <td class="wide">${p.up_since ? html`<${Time} t=${p.up_since} />` : '–'}</td>
  </tr>`;
