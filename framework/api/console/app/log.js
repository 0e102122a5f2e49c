// The live log of one object or all objects. The filter is kept in the URL.
import { html, signal, useEffect, useRef, useState } from '../lib/preact.js';
import { query } from './api.js';
import { connection } from './live.js';
import { params, setParams } from './route.js';
import { objects } from './store.js';
import { number } from './format.js';
import { Empty, Failure, Loading, toast } from './ui.js';
import { Entry, kindOf } from './entry.js';
import { Tail } from './tail.js';

export { Entry };

export const Logs = () => html`<div class="whole"><h1 class="hidden">Logs</h1><${Stream} /></div>`;
export const Log = ({ id }) => html`<${Stream} object=${id} />`;

function Stream({ object }) {
  // Ignore pagination parameters in a URL copied from the API: the change stream supports only filters.
  const { object: chosen, since, until, limit, order, cursor, ...filter } = Object.fromEntries(params.value);
  const only = object || chosen;
  const box = useRef();
  const [paused] = useState(() => signal(false));
  const [tail, setTail] = useState(null);
  const [round, setRound] = useState(0); // incremented to reload
  const [view, setView] = useState(0); // incremented to collapse all entries
  useEffect(() => {
    const next = new Tail({ object: only, filter, reading: () => paused.value || isBeingRead(box.current) });
    setTail(next);
    return () => next.end();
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
      ${tail && html`<${LiveControls} tail=${tail} paused=${paused} show=${show} />`}
    </div>
    <div class="scroll" ref=${box} tabindex="0" role="region" aria-label="Entries" onScroll=${() => tail.add()}>
      ${tail && html`<${Rows} key=${view} tail=${tail} object=${object} reload=${() => setRound(round + 1)} />`}
      ${tail?.note.value && html`<p class="pad"><small>${tail.note.value}</small></p>`}
    </div>
  </div>`;
}

// isBeingRead reports whether the user has scrolled, expanded an entry or selected text. If so, the list must not move.
function isBeingRead(box) {
  const marked = getSelection();
  if (marked.type === 'Range' && box.contains(marked.anchorNode)) return true;
  return box.scrollTop > 8 || !!box.querySelector('.entry.open, .entry :focus-visible');
}

// ---- filters ----
function Search({ text }) {
  const field = useRef();
  const sent = useRef(text);
  const timer = useRef();
  useEffect(() => {
    if (text !== sent.current) field.current.value = sent.current = text; // changed externally
  }, [text]);
  const type = () => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setParams({ q: (sent.current = field.current.value) }), 250);
  };
  useEffect(() => () => clearTimeout(timer.current), []);
  return html`<input type="search" ref=${field} defaultValue=${text} maxlength="200"
    aria-label="Search logs" placeholder="Search logs" onInput=${type} />`;
}

const levels = { All: undefined, Warnings: 'warning,error,critical', Errors: 'error,critical' };

const Levels = ({ level }) =>
  html`<div class="choice" role="group" aria-label="Level">
    ${Object.entries(levels).map(
      ([title, value]) => html`<button key=${title} aria-pressed=${value === level}
      onClick=${() => setParams({ level: value }, {})}>${title}</button>`,
    )}
  </div>`;

const Objects = ({ chosen }) =>
  html`<select aria-label="Object" value=${chosen || ''} onChange=${event => setParams({ object: event.target.value }, {})}>
    <option value="">All objects</option>
    ${objects.value?.map(o => html`<option key=${o.object_id}>${o.object_id}</option>`)}
  </select>`;

// Fields shows a removable chip for each field filter.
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
        html`<button key=${name} class="field" title="Remove filter" onClick=${() => remove(name)}>
          <span>${name.replace(/^field\./, '')}=${value}</span> ×
        </button>`,
    );
}

// ---- entries ----
function LiveControls({ tail, paused, show }) {
  const waiting = tail.held.value.length;
  const lost = connection.value === 'lost';
  const press = () => {
    if (paused.value) return show();
    paused.value = true;
  };
  return html`
    ${waiting > 0 && html`<button class="main" onClick=${show}>${number(waiting)}${tail.overflowed.value ? '+' : ''} new</button>`}
    <span class="flow ${lost ? 'lost' : waiting || paused.value ? 'waits' : ''}" role="status">
      ${lost ? 'Connecting…' : paused.value ? 'Paused' : 'Live'}
    </span>
    <button onClick=${press}>${paused.value ? 'Resume' : 'Pause'}</button>
  `;
}

function Rows({ tail, object, reload }) {
  const drawn = useRef(new Map());
  const [busy, setBusy] = useState(false);
  if (tail.error.value) return html`<${Failure} error=${tail.error.value} reload=${reload} />`;
  const list = tail.list.value;
  if (!list) return html`<${Loading} />`;
  if (!list.length) return html`<${NoEntries} />`;
  const more = () => {
    setBusy(true);
    tail
      .more()
      .catch(error => toast(error.message, { isError: true }))
      .then(() => setBusy(false));
  };
  const old = drawn.current;
  drawn.current = new Map();
  let day = dayOf(Date.now());
  const rows = [];
  for (const all of groupEntries(list)) {
    if (dayOf(all[0].timestamp) !== day) rows.push(html`<li key=${(day = dayOf(all[0].timestamp))} class="day">${day}</li>`);
    const key = all.at(-1).entry_id; // the oldest entry is stable as the group grows
    let row = old.get(key);
    if (row?.props.all.length !== all.length) row = html`<${Entry} key=${key} e=${all[0]} object=${object} all=${all} />`;
    drawn.current.set(key, row); // reuse unchanged rows
    rows.push(row);
  }
  return html`<ul class="entries ${object ? 'one' : ''}">${rows}</ul>
    ${tail.older.value && html`<p class="pad"><button disabled=${busy} onClick=${more}>Load older entries</button></p>`}`;
}

const groupWindow = 60e3; // ms

// groupEntries groups adjacent similar entries. Errors and warnings that repeat within a minute are grouped even if they are not
// adjacent, because a script that fails on every call usually logs something else first.
function groupEntries(list) {
  const rows = [];
  const lastOfKind = new Map();
  for (const e of list) {
    const kind = kindOf(e);
    const newer = lastOfKind.get(kind);
    if (rows.length && kindOf(rows.at(-1)[0]) === kind) rows.at(-1).push(e);
    else if (newer && Date.parse(newer.at(-1).timestamp) - Date.parse(e.timestamp) < groupWindow) newer.push(e);
    else {
      rows.push([e]);
      if (e.level !== 'INFO' && e.level !== 'DEBUG') lastOfKind.set(kind, rows.at(-1));
    }
  }
  return rows;
}

const days = new Intl.DateTimeFormat(undefined, { weekday: 'long', day: 'numeric', month: 'long' });
const dayOf = t => days.format(new Date(t));

function NoEntries() {
  const filtered = [...params.value.keys()].length > 0;
  const all = () => setParams(Object.fromEntries([...params.value.keys()].map(name => [name, null])), {});
  if (filtered) return html`<${Empty} title="No matching entries"><p><button onClick=${all}>Clear filters</button></p><//>`;
  return html`<${Empty} title="No log entries yet">
    <p>Scripts log with <code>log.info("text", { field = 1 })</code>. New entries appear here automatically.</p>
  <//>`;
}
