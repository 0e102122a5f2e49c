// The log as it is written, of all objects or of one. The address holds the filter.
import { html, signal, useEffect, useRef, useState } from '../lib/preact.js';
import { query } from './api.js';
import { connection } from './live.js';
import { params, setParams } from './route.js';
import { objects } from './store.js';
import { number } from './words.js';
import { Empty, Failure, Waiting, say } from './ui.js';
import { Entry, kindOf } from './entry.js';
import { Tail } from './tail.js';

export { Entry };

export const Logs = () => html`<div class="whole"><h1 class="hidden">Logs</h1><${Stream} /></div>`;
export const Log = ({ id }) => html`<${Stream} object=${id} />`;

function Stream({ object }) {
  // Whoever brings the address of a request here gets its filter, and not its page: no connection can follow that.
  const { object: chosen, since, until, limit, order, cursor, ...filter } = Object.fromEntries(params.value);
  const only = object || chosen;
  const box = useRef();
  const [paused] = useState(() => signal(false));
  const [tail, setTail] = useState(null);
  const [round, setRound] = useState(0); // of reading all anew
  const [view, setView] = useState(0); // another one has no open entries
  useEffect(() => {
    const begun = new Tail({ object: only, filter, reading: () => paused.value || isRead(box.current) });
    setTail(begun);
    return () => begun.end();
  }, [only, query(filter), round]);
  const show = () => {
    paused.value = false;
    box.current.focus({ preventScroll: true });
    box.current.scrollTop = 0;
    setView(view + 1);
    tail.show();
  };
  return html`<div class="log">
    <div class="bar" role="search">
      <${Search} text=${filter.q || ''} />
      <${Levels} level=${filter.level} />
      ${!object && html`<${Objects} chosen=${chosen} />`}
      <${Fields} filter=${filter} box=${box} />
      <span class="grow" />
      ${tail && html`<${Flow} tail=${tail} paused=${paused} show=${show} />`}
    </div>
    <div class="scroll" ref=${box} tabindex="0" role="region" aria-label="Entries" onScroll=${() => tail.add()}>
      ${tail && html`<${Rows} key=${view} tail=${tail} object=${object} again=${() => setRound(round + 1)} />`}
    </div>
  </div>`;
}

// isRead says whether somebody reads the entries, which must not move then: they are scrolled, one is open, or text is marked.
function isRead(box) {
  const marked = getSelection();
  if (marked.type === 'Range' && box.contains(marked.anchorNode)) return true;
  return box.scrollTop > 8 || !!box.querySelector('.entry.open, .entry :focus-visible');
}

// ---- the filter ----
function Search({ text }) {
  const field = useRef();
  const sent = useRef(text);
  const timer = useRef();
  useEffect(() => {
    if (text !== sent.current) field.current.value = sent.current = text; // it did not come from here
  }, [text]);
  const type = () => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setParams({ q: (sent.current = field.current.value) }), 250);
  };
  useEffect(() => () => clearTimeout(timer.current), []);
  return html`<input type="search" ref=${field} defaultValue=${text} maxlength="200" aria-label="Search the log" placeholder="Search the log" onInput=${type} />`;
}

const levels = { All: undefined, Warnings: 'warning,error,critical', Errors: 'error,critical' };

const Levels = ({ level }) =>
  html`<div class="choice" role="group" aria-label="Level">
    ${Object.entries(levels).map(([title, value]) => html`<button key=${title} aria-pressed=${value === level} onClick=${() => setParams({ level: value }, {})}>${title}</button>`)}
  </div>`;

const Objects = ({ chosen }) =>
  html`<select aria-label="Object" value=${chosen || ''} onChange=${event => setParams({ object: event.target.value }, {})}>
    <option value="">All objects</option>
    ${objects.value?.map(o => html`<option key=${o.object_id}>${o.object_id}</option>`)}
  </select>`;

// Fields has a button for each field that is filtered by. It takes the filter away.
function Fields({ filter, box }) {
  const shownElsewhere = ([name, value]) => name === 'q' || (name === 'level' && Object.values(levels).includes(value));
  const remove = name => {
    setParams({ [name]: null }, {});
    box.current.focus();
  };
  return Object.entries(filter)
    .filter(field => !shownElsewhere(field))
    .map(
      ([name, value]) =>
        html`<button key=${name} class="field" title="Show the others, too" onClick=${() => remove(name)}><span>${name.replace(/^field\./, '')}=${value}</span> ×</button>`,
    );
}

// ---- the entries ----
function Flow({ tail, paused, show }) {
  const waiting = tail.held.value.length;
  const lost = connection.value === 'lost';
  const press = () => {
    if (paused.value) return show();
    paused.value = true;
  };
  return html`
    ${waiting > 0 && html`<button class="main" onClick=${show}>${number(waiting)}${tail.cut.value ? ' or more' : ''} new</button>`}
    <span class="flow ${lost ? 'lost' : waiting || paused.value ? 'waits' : ''}" role="status">${lost ? 'Connecting …' : paused.value ? 'Paused' : 'Live'}</span>
    <button onClick=${press}>${paused.value ? 'Go on' : 'Pause'}</button>
  `;
}

function Rows({ tail, object, again }) {
  const drawn = useRef(new Map());
  const [busy, setBusy] = useState(false);
  if (tail.error.value) return html`<${Failure} error=${tail.error.value} again=${again} />`;
  const list = tail.list.value;
  if (!list) return html`<${Waiting} />`;
  if (!list.length) return html`<${Nothing} />`;
  const more = () => {
    setBusy(true);
    tail
      .more()
      .catch(error => say(error.message, { bad: true }))
      .then(() => setBusy(false));
  };
  const old = drawn.current;
  drawn.current = new Map();
  let day = dayOf(Date.now());
  const rows = [];
  for (const all of together(list)) {
    if (dayOf(all[0].timestamp) !== day) rows.push(html`<li key=${(day = dayOf(all[0].timestamp))} class="day">${day}</li>`);
    const key = all.at(-1).entry_id; // those that come to it are newer
    let row = old.get(key);
    if (row?.props.all.length !== all.length) row = html`<${Entry} key=${key} e=${all[0]} object=${object} all=${all} />`;
    drawn.current.set(key, row); // what did not change is not drawn again
    rows.push(row);
  }
  return html`<ul class="entries ${object ? 'one' : ''}">${rows}</ul>
    ${tail.older.value && html`<p class="pad"><button disabled=${busy} onClick=${more}>Older entries</button></p>`}`;
}

const flood = 60e3; // ms

// together joins neighbours that say the same. An error or a warning that has come again within a minute joins the newer one over other
// entries, too: a script that fails at each call mostly logs something before.
function together(list) {
  const rows = [];
  const lastOfKind = new Map(); // the last row of each kind
  for (const e of list) {
    const kind = kindOf(e);
    const newer = lastOfKind.get(kind);
    if (rows.length && kindOf(rows.at(-1)[0]) === kind) rows.at(-1).push(e);
    else if (newer && Date.parse(newer.at(-1).timestamp) - Date.parse(e.timestamp) < flood) newer.push(e);
    else {
      rows.push([e]);
      if (e.level !== 'INFO' && e.level !== 'DEBUG') lastOfKind.set(kind, rows.at(-1));
    }
  }
  return rows;
}

const days = new Intl.DateTimeFormat(undefined, { weekday: 'long', day: 'numeric', month: 'long' });
const dayOf = t => days.format(new Date(t));

function Nothing() {
  const filtered = [...params.value.keys()].length > 0;
  const all = () => setParams(Object.fromEntries([...params.value.keys()].map(name => [name, null])), {});
  if (filtered) return html`<${Empty} title="No entry fits"><p><button onClick=${all}>Show all</button></p><//>`;
  return html`<${Empty} title="Nothing was logged">
    <p>Scripts log with <code>log.info("text", { field = 1 })</code>. New entries appear here by themselves.</p>
  <//>`;
}
