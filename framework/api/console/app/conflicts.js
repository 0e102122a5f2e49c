// Lists replication conflicts: changes that could not be merged after a network partition (CLUSTER.md).
import { html, useState } from '../lib/preact.js';
import { ask, send } from './api.js';
import { pageOf } from './route.js';
import { Failure, say, sure, useLoad } from './ui.js';
import { bytes, number } from './words.js';

const maxRows = 100; // keys and files that are shown of one change

const addressOf = change => '/api/cluster/conflicts/' + encodeURIComponent(change.conflict_id);

export function Conflicts({ all }) {
  // New conflicts can appear when a station reconnects and catches up.
  const met = all.map(s => [s.station_id, s.is_active, s.is_syncing, s.lag_seconds > 1]).join();
  const [changes, error, again] = useLoad(() => ask('/api/cluster/conflicts').then(answer => answer.conflicts), [met]);
  if (error) return html`<${Failure} error=${error} again=${again} />`;
  if (!changes?.length) return null;
  return html`<section>
    <h2>Conflicts</h2>
    <p class="quiet">Two stations changed the same values while they were disconnected. Each object kept the values of its home.</p>
    <table class="list">
      <thead>
        <tr><th>Object</th><th class="wide">Made on</th><th><span class="hidden">Actions</span></th></tr>
      </thead>
      <tbody>${changes.map(c => html`<${Change} key=${c.conflict_id} c=${c} done=${again} />`)}</tbody>
    </table>
  </section>`;
}

function Change({ c, done }) {
  const [open, setOpen] = useState(false);
  const end = async (wanted, text) => {
    try {
      await wanted();
      say(text);
    } catch (error) {
      say(error.message, { bad: true });
    }
    done();
  };
  const apply = async () => {
    const text = `${c.object_id} gets these values, whatever it has now under the same keys and file names.`;
    if (await sure('Apply these changes?', text, 'Apply')) {
      end(() => send(addressOf(c) + '/apply', 'POST'), `${c.object_id} has these changes now.`);
    }
  };
  const remove = async () => {
    if (await sure('Delete these changes?', 'Nobody can bring them back.', 'Delete')) {
      end(() => ask(addressOf(c), { method: 'DELETE' }), 'The changes are deleted.');
    }
  };
  return html`<tr>
      <th scope="row"><a href=${pageOf.object(c.object_id, 'state')}>${c.object_id}</a></th>
      <td class="wide">${c.from_station}</td>
      <td class="act">
        <div class="row end">
          <button aria-expanded=${open} onClick=${() => setOpen(!open)}>Show</button>
          <button onClick=${apply}>Apply</button>
          <button class="danger" onClick=${remove}>Delete</button>
        </div>
      </td>
    </tr>
    ${open && html`<tr><td colspan="3"><${Content} c=${c} /></td></tr>`}`;
}

function Content({ c }) {
  const [change, error, again] = useLoad(() => ask(addressOf(c)), [c.conflict_id]);
  if (error) return html`<${Failure} error=${error} again=${again} />`;
  if (!change) return null;
  const key = name => [name, 'state', { key: name }];
  const file = name => [name, 'files', { file: name }];
  const rows = [
    ...Object.entries(change.state).map(([name, value]) => [key(name), JSON.stringify(value, null, 2)]),
    ...change.deleted_keys.map(name => [key(name), 'is deleted']),
    ...change.files.map(({ name, size }) => [file(name), `a file of ${bytes(size)}`]),
    ...change.deleted_files.map(name => [file(name), 'is deleted']),
  ];
  // The links show what the object has now.
  return html`<dl>
      ${rows.slice(0, maxRows).map(([[name, ...at], text]) => html`<dt><a href=${pageOf.object(c.object_id, ...at)}>${name}</a></dt><dd>${text}</dd>`)}
    </dl>
    ${rows.length > maxRows && html`<p class="quiet">and ${number(rows.length - maxRows)} more: see station conflicts show ${c.conflict_id}</p>`}`;
}
