// Which objects run where. Each can be moved.
import { html, useRef, useState } from '../lib/preact.js';
import { send } from './api.js';
import { pageOf } from './route.js';
import { byID, errorsOf, objects } from './store.js';
import { Name, number } from './words.js';
import { Menu, own, say } from './ui.js';

const most = 50; // objects that are shown of one station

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
      say(`${id} runs on ${to} now.`, { action: 'Undo', run: () => move(id, from) });
    } catch (error) {
      say(error.message, { bad: true });
    }
    setMoving(({ [id]: _, ...rest }) => rest);
    requestAnimationFrame(() => document.activeElement === document.body && find.current?.focus()); // its old place is gone
  };

  return html`<section>
    <div class="row">
      <h2>Where objects run</h2>
      <span class="grow" />
      <input type="search" ref=${find} aria-label="Find an object" placeholder="Find an object" onInput=${event => setText(event.target.value)} />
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
      ${list.slice(0, most).map(o => html`<${Resident} key=${o.object_id} o=${o} others=${others} to=${own(moving, o.object_id)} move=${move} />`)}
    </ul>
    ${list.length > most && html`<p class="quiet">and ${number(list.length - most)} more</p>`}
  </div>`;
}

function Resident({ o, others, to, move }) {
  const id = o.object_id;
  const errors = errorsOf.value?.get(id);
  return html`<li>
    <a href=${pageOf.object(id)}><${Name} id=${id} path=${o.path} /></a>
    ${errors > 0 && html`<b title="errors in the last hour">${number(errors)}</b>`}
    <span class="grow" />
    ${
      to
        ? html`<small>moves to ${to}</small>`
        : others.length > 0 &&
          html`<${Menu} label="Move ${id}">
          ${others.map(s => html`<button key=${s.station_id} onClick=${() => move(id, s.station_id)}>Move to ${s.station_id}</button>`)}
        <//>`
    }
  </li>`;
}
