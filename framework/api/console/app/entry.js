// Shows a log entry, or a group of similar entries.
import { html, useRef, useState } from '../lib/preact.js';
import { pageOf, setParams } from './route.js';
import { byID } from './store.js';
import { Name, brief, clock, withoutLocation } from './format.js';
import { own } from './ui.js';

const tones = { WARNING: 'warn', ERROR: 'err', CRITICAL: 'err' };
const shownElsewhere = new Set(['object_id', 'entry_id', 'timestamp', 'level', 'message', 'traceback']);
const shownInside = new Set([...shownElsewhere, 'code', 'line', 'request_id', 'source_version', 'status']);

// URL parameters that are not field filters.
const reserved = new Set('level q object logs since until limit order cursor entry_id timestamp message object_id'.split(' '));
export const parameter = field => (reserved.has(field) || field.startsWith('field.') ? 'field.' + field : field);

// Entry shows e as an expandable line. object is set on an object's page, and small is set in the try panel. all lists the
// grouped entries, newest first. within marks an entry in an expanded group.
export function Entry({ e, object, small, all = [e], within }) {
  const [open, setOpen] = useState(false);
  const toggle = useRef();
  const id = e.object_id || object;
  const press = event => {
    if (event.target.closest('button') !== toggle.current && getSelection().type === 'Range') return; // text selection
    toggle.current.focus({ preventScroll: true });
    setOpen(!open);
  };
  const text = withoutLocation(e.message);
  return html`<li class="entry ${tones[e.level] || ''} ${open ? 'open' : ''} ${small ? 'small' : ''}">
    <div class="line" onClick=${press}>
      <button class="link" ref=${toggle} aria-expanded=${open} aria-label=${`${clock(e.timestamp, true)} ${e.level.toLowerCase()} ${text}`}>
        <time datetime=${e.timestamp}>${clock(e.timestamp)}<i>${clock(e.timestamp, true).slice(8)}</i></time>${' '}
        <span class="level">${e.level.toLowerCase()}</span>
      </button>${' '}
      ${!object && html`<${Name} id=${id} path=${byID.value.get(id)?.path} />`}${' '}
      <span class="text">
        ${object && id !== object && html`<i>${id}</i> `}
        ${all.length > 1 && html`<b class="times" title="since ${clock(all.at(-1).timestamp)}">× ${all.length}</b>`} <b>${text}</b>
        ${Object.keys(e).map(name => shownInside.has(name) || html`<${Field} name=${name} all=${all} />`)}
      </span>
    </div>
    ${open && html`<${More} e=${e} object=${object} small=${small} all=${all} within=${within} />`}
  </li>`;
}

// Field shows a field's value, or its range within a group.
function Field({ name, all }) {
  const values = all.map(e => own(e, name));
  const differ = values.some(v => brief(v) !== brief(values[0]));
  const ends = values.every(v => typeof v === 'number') ? [Math.min(...values), Math.max(...values)] : [values.at(-1), values[0]];
  return html`<i> ${name}=<span>${differ ? ends.map(brief).join(' … ') : brief(values[0])}</span></i>`;
}

function More({ e, object, small, all, within }) {
  const id = e.object_id || object;
  const many = all.length > 1;
  const requestLogs = pageOf.logs({ request_id: e.request_id });
  const single = one => html`<${Entry} key=${one.entry_id} e=${one} object=${object} small=${small} within />`;
  return html`<div class="opened">
    ${!within && e.traceback && html`<pre>${e.traceback.replace(/^stack traceback:\n/, '').replace(/^\t/gm, '')}</pre>`}
    ${!many && html`<${Fields} e=${e} small=${small} />`}
    <p class="row">
      ${!within && e.line && html`<a class="button" href=${pageOf.object(id, 'code', { line: e.line })}>Go to line ${e.line}</a>`}
      ${!many && !small && e.request_id && html`<a class="button" href=${requestLogs}>View request logs</a>`}
      ${!within && id !== object && html`<a class="button" href=${pageOf.object(id, 'log')}>View object log</a>`}
    </p>
    ${many && html`<p class="quiet">${all.length} times from ${clock(all.at(-1).timestamp)} to ${clock(e.timestamp)}</p>`}
    ${many && html`<ul class="singles">${all.map(single)}</ul>`}
  </div>`;
}

function Fields({ e, small }) {
  const names = Object.keys(e).filter(name => !shownElsewhere.has(name));
  const value = name => (typeof e[name] === 'object' ? JSON.stringify(e[name], null, 2) : String(e[name]));
  const only = name => setParams({ [parameter(name)]: brief(e[name]) }, {});
  return html`<dl>
    <dt>time</dt>
    <dd>${new Date(e.timestamp).toLocaleString()}</dd>
    ${names.map(name => {
      const text = value(name);
      const link = html`<button class="link" title="Filter by this value" onClick=${() => only(name)}>${text}</button>`;
      return html`<dt>${name}</dt><dd>${small ? text : link}</dd>`;
    })}
  </dl>`;
}

const kinds = new WeakMap();

// kindOf returns the key for grouping similar entries. It ignores IDs and numbers in field values. Other words must
// match, so that grouping does not hide an unusual entry.
export function kindOf(e) {
  if (!kinds.has(e)) {
    const { object_id, entry_id, timestamp, level, message, request_id, source_version, line, traceback, ...fields } = e;
    const words = JSON.stringify(fields).replace(/[\w.+-]*\d[\w.+-]*/g, '0');
    kinds.set(e, JSON.stringify([object_id, level, message, source_version, line, traceback]) + words);
  }
  return kinds.get(e);
}
