// Lists the objects on each station and lets the operator move objects.
import { html, useRef, useState } from '../lib/preact.js';
import { send } from './api.js';
import { pageOf } from './route.js';
import { byID, errorsOf, objects } from './store.js';
import { Name, number } from './format.js';
import { Menu, own, toast } from './ui.js';
import { can } from './session.js';

const max = 50; // objects shown per station

export function Homes({ all }) {
  const [text, setText] = useState('');
  const find = useRef();
  const [moving, setMoving] = useState({});
  const wanted = text.trim().toLowerCase();
  const found = new Map(all.map(s => [s.station_id, []]));
  for (const o of objects.value || []) if (o.object_id.includes(wanted)) found.get(o.home)?.push(o);

  const move = async (id, to) => {
    const from = byID.value.get(id).home;
    setMoving(old => ({ ...old, [id]: to }));
    try {
      await send('/api/cluster/move', 'POST', { object_id: id, to_station: to });
      toast(`Moved ${id} to ${to}.`, { action: 'Undo', run: () => move(id, from) });
    } catch (error) {
      toast(error.message, { isError: true });
    }
    setMoving(({ [id]: _, ...rest }) => rest);
    requestAnimationFrame(() => document.activeElement === document.body && find.current?.focus()); // the focused row was removed
  };

  return html`<section>
    <div class="row">
      <h2>Objects by station</h2>
      <span class="grow" />
      <input type="search" ref=${find} aria-label="Find an object" placeholder="Find an object"
        onInput=${event => setText(event.target.value)} />
    </div>
    <div class="homes">
      ${all.map(s => html`<${Home} key=${s.station_id} s=${s} all=${all} list=${found.get(s.station_id)} moving=${moving} move=${move} />`)}
    </div>
  </section>`;
}

function Home({ s, all, list, moving, move }) {
  const others = all.filter(other => other !== s && other.is_active && !other.is_drained);
  return html`<div>
    <h3>${s.station_id}</h3>
    <ul>
      ${list.slice(0, max).map(
        o => html`<${ObjectRow} key=${o.object_id} o=${o} others=${others}
        to=${own(moving, o.object_id)} move=${move} />`,
      )}
    </ul>
    ${list.length > max && html`<p class="quiet">and ${number(list.length - max)} more</p>`}
  </div>`;
}

function ObjectRow({ o, others, to, move }) {
  const id = o.object_id;
  const errors = errorsOf.value?.get(id);
  return html`<li>
    <a href=${pageOf.object(id)}><${Name} id=${id} path=${o.path} /></a>
    ${errors > 0 && html`<b title="Errors in the last hour">${number(errors)}</b>`}
    <span class="grow" />
    ${
      to
        ? html`<small>moving to ${to}…</small>`
        : can('admin') &&
          others.length > 0 &&
          html`<${Menu} label="Move ${id}">
          ${others.map(s => html`<button key=${s.station_id} onClick=${() => move(id, s.station_id)}>Move to ${s.station_id}</button>`)}
        <//>`
    }
  </li>`;
}
