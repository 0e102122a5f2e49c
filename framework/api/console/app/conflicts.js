// Lists replication conflicts: changes that a station kept after a failover or a network partition.
import { html, useState } from '../lib/preact.js';
import { apiFetch, send } from './api.js';
import { pageOf } from './route.js';
import { Failure, toast, confirmAction, useLoad } from './ui.js';
import { bytes, number } from './format.js';
import { can } from './session.js';

const maxRows = 100; // keys and files shown per conflict

const urlOf = change => '/api/cluster/conflicts/' + encodeURIComponent(change.conflict_id);

export function Conflicts({ all }) {
  // New conflicts can appear when a station reconnects and catches up.
  const syncState = all.map(s => [s.station_id, s.is_active, s.is_syncing, s.lag_seconds > 1]).join();
  const [list, error, reload] = useLoad(() => apiFetch('/api/cluster/conflicts'), [syncState]);
  if (error) return html`<${Failure} error=${error} reload=${reload} />`;
  const missing =
    list?.missing_stations &&
    html`<p class="quiet">Conflicts may be missing. These stations did not respond: ${list.missing_stations.join(', ')}.</p>`;
  if (!list?.count) return missing;
  return html`<section>
    <h2>Conflicts</h2>
    <p class="quiet">These changes never reached the object's home, which continued without them.
      Each conflict is stored only on its station.</p>
    ${missing}
    <table class="list">
      <thead>
        <tr><th>Object</th><th class="wide">Station</th><th><span class="hidden">Actions</span></th></tr>
      </thead>
      <tbody>${list.conflicts.map(c => html`<${Change} key=${c.conflict_id} c=${c} done=${reload} />`)}</tbody>
    </table>
  </section>`;
}

function Change({ c, done }) {
  const [open, setOpen] = useState(false);
  const run = async (action, text) => {
    try {
      if (await action()) toast(text);
    } catch (error) {
      toast(error.message, { isError: true });
    }
    done();
  };
  // write resolves to false if the operator keeps the home's values.
  const write = () =>
    send(urlOf(c) + '/apply', 'POST').catch(async error => {
      if (error.code !== 'conflict_outdated') throw error;
      return (
        (await confirmAction('Overwrite these changes?', error.message, 'Overwrite')) &&
        send(urlOf(c) + '/apply?force=true', 'POST')
      );
    });
  const apply = async () => {
    const text =
      `This writes the keys and files to ${c.object_id} without running its script. ` +
      "It can break the script's rules, such as one booking per seat.";
    if (await confirmAction('Apply these changes?', text, 'Apply')) {
      run(write, `Changes applied to ${c.object_id}.`);
    }
  };
  const remove = async () => {
    if (await confirmAction('Discard these changes?', 'This cannot be undone.', 'Discard')) {
      run(() => apiFetch(urlOf(c), { method: 'DELETE' }), 'Changes discarded.');
    }
  };
  return html`<tr>
      <th scope="row"><a href=${pageOf.object(c.object_id, 'state')}>${c.object_id}</a></th>
      <td class="wide">${c.from_station}</td>
      <td class="act">
        <div class="row end">
          <button aria-expanded=${open} onClick=${() => setOpen(!open)}>Show</button>
          ${can('admin') && html`<button onClick=${apply}>Apply</button><button class="danger" onClick=${remove}>Discard</button>`}
        </div>
      </td>
    </tr>
    ${open && html`<tr><td colspan="3"><${Content} c=${c} /></td></tr>`}`;
}

function Content({ c }) {
  const [change, error, reload] = useLoad(() => apiFetch(urlOf(c)), [c.conflict_id]);
  if (error) return html`<${Failure} error=${error} reload=${reload} />`;
  if (!change) return null;
  const key = name => [name, 'state', { key: name }];
  const file = name => [name, 'files', { file: name }];
  const rows = [
    ...Object.entries(change.state).map(([name, value]) => [key(name), JSON.stringify(value, null, 2)]),
    ...(change.deletes_instance ? [[[c.object_id, 'state'], 'permanently deleted']] : []),
    ...(change.sends_messages ? [[['messages', 'jobs'], `${number(change.sends_messages)} not delivered`]] : []),
    ...change.deleted_keys.map(name => [key(name), 'deleted']),
    ...change.files.map(({ name, size }) => [file(name), `file, ${bytes(size)}`]),
    ...change.deleted_files.map(name => [file(name), 'deleted']),
  ];
  // Each link opens the object's current value.
  const row = ([[name, ...at], text]) => html`<dt><a href=${pageOf.object(c.object_id, ...at)}>${name}</a></dt><dd>${text}</dd>`;
  const hidden = rows.length - maxRows;
  return html`<dl>${rows.slice(0, maxRows).map(row)}</dl>
    ${hidden > 0 && html`<p class="quiet">${number(hidden)} more. To see all, run: station cluster conflicts show ${c.conflict_id}</p>`}`;
}
