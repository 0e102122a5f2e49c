// Lists replication conflicts: changes that could not be merged after a network partition.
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
  const [changes, error, reload] = useLoad(
    () => apiFetch('/api/cluster/conflicts').then(response => response.conflicts),
    [syncState],
  );
  if (error) return html`<${Failure} error=${error} reload=${reload} />`;
  if (!changes?.length) return null;
  return html`<section>
    <h2>Conflicts</h2>
    <p class="quiet">Two stations changed the same values while they were disconnected.
      Each object kept the values from its home station.</p>
    <table class="list">
      <thead>
        <tr><th>Object</th><th class="wide">Station</th><th><span class="hidden">Actions</span></th></tr>
      </thead>
      <tbody>${changes.map(c => html`<${Change} key=${c.conflict_id} c=${c} done=${reload} />`)}</tbody>
    </table>
  </section>`;
}

function Change({ c, done }) {
  const [open, setOpen] = useState(false);
  const run = async (action, text) => {
    try {
      await action();
      toast(text);
    } catch (error) {
      toast(error.message, { isError: true });
    }
    done();
  };
  const apply = async () => {
    const text = `This overwrites current values in ${c.object_id}, and carries out any deletion or messages in the conflict.`;
    if (await confirmAction('Apply these changes?', text, 'Apply')) {
      run(() => send(urlOf(c) + '/apply', 'POST'), `Changes applied to ${c.object_id}.`);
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
    ...(change.sends_messages ? [[['messages', 'jobs'], `${number(change.sends_messages)} to send`]] : []),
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
