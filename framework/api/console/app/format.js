// Formats numbers, times and IDs.
import { html } from '../lib/preact.js';
import { now } from './store.js';

const two = n => String(n).padStart(2, '0');

export function ago(t) {
  const seconds = Math.max(0, (now.value - t) / 1000);
  if (seconds < 10) return 'just now';
  if (seconds < 60) return Math.floor(seconds / 10) * 10 + ' s ago';
  if (seconds < 3600) return Math.floor(seconds / 60) + ' min ago';
  if (seconds < 86400) return Math.floor(seconds / 3600) + ' h ago';
  const year = now.value - t > 300 * 86400e3 ? 'numeric' : undefined;
  return new Date(t).toLocaleDateString(undefined, { day: 'numeric', month: 'short', year });
}

// ahead formats a future time, such as "in 5 min".
export function ahead(t) {
  const seconds = (new Date(t) - Math.max(now.value, Date.now())) / 1000;
  if (seconds < 5) return 'now';
  if (seconds < 90) return `in ${Math.round(seconds)} s`;
  if (seconds < 5400) return `in ${Math.round(seconds / 60)} min`;
  if (seconds < 36 * 3600) return `in ${Math.round(seconds / 3600)} h`;
  return `in ${count(Math.round(seconds / 86400), 'day')}`;
}

// moment returns the time if t is today, and the date otherwise.
export function moment(t) {
  const isToday = new Date(t).toDateString() === new Date().toDateString();
  return isToday ? clock(t).slice(0, 5) : new Date(t).toLocaleDateString(undefined, { day: 'numeric', month: 'short' });
}

export function clock(t, ms) {
  const d = new Date(t);
  const time = [d.getHours(), d.getMinutes(), d.getSeconds()].map(two).join(':');
  return ms ? `${time}.${String(d.getMilliseconds()).padStart(3, '0')}` : time;
}

export function duration(ms) {
  if (ms == null) return '–';
  if (ms < 1) return '< 1 ms';
  if (ms < 1000) return (ms < 10 ? ms.toFixed(1) : Math.round(ms)) + ' ms';
  return (ms / 1000).toFixed(ms < 10e3 ? 2 : 1) + ' s';
}

export function bytes(n) {
  for (const unit of ['B', 'KiB', 'MiB', 'GiB']) {
    if (n < 1024 || unit === 'GiB') return (unit === 'B' || n >= 100 ? Math.round(n) : n.toFixed(1)) + ' ' + unit;
    n /= 1024;
  }
}

export const number = n => n.toLocaleString('en');
export const count = (n, one, many = one + 's') => `${number(n)} ${n === 1 ? one : many}`;

// isGeneratedID reports whether text looks like a generated request ID or job name.
export const isGeneratedID = text => /^[0-9a-f]{8}-[0-9a-f-]{27}$/.test(text);

export const brief = v => (typeof v === 'string' ? v : JSON.stringify(v));

// parseError splits off a location prefix such as "shop/orders.lua:25: ".
export function parseError(text) {
  const [place = '', path, line] = text.match(/^(\S+\.lua):(\d+): /) || [];
  return { path, line: Number(line) || undefined, message: text.slice(place.length) };
}
export const withoutLocation = text => parseError(text).message;

// idOf converts a script path to an object or module ID.
export const idOf = path =>
  path
    .replace(/^lib\/.*\.lua$/, p => p.toLowerCase())
    .replace(/\.lua$/, '')
    .replaceAll('/', '_');

export function Time({ t }) {
  const at = new Date(t);
  return html`<time datetime=${at.toISOString()} title=${at.toLocaleString()}>${ago(at.getTime())}</time>`;
}

// DayAndTime shows a time to the second. note is appended to the tooltip.
export function DayAndTime({ t, note = '' }) {
  const at = new Date(t);
  const day = at.toLocaleDateString(undefined, { day: 'numeric', month: 'short' });
  return html`<time datetime=${at.toISOString()} title=${at.toLocaleString() + note}>${day} ${clock(at)}</time>`;
}

// Expiry shows when a key expires.
export const Expiry = ({ at, prefix = 'expires ' }) =>
  html`<time class="quiet" datetime=${at} title=${new Date(at).toLocaleString()}>${prefix}${ahead(at)}</time>`;

// Name shows an ID with its folder prefix dimmed.
export function Name({ id, path }) {
  const folder = path?.includes('/') ? path.slice(0, path.lastIndexOf('/')).replaceAll('/', '_') + '_' : '';
  if (!folder || !id.startsWith(folder)) return html`<span class="name">${id}</span>`;
  return html`<span class="name"><i>${folder}</i><wbr />${id.slice(folder.length)}</span>`;
}

const isMac = /Mac|iPhone|iPad/.test(navigator.platform);
export const Key = ({ k }) => html`<kbd>${isMac ? '⌘' : 'Ctrl '}${k}</kbd>`;

// isLoginKey reports whether a key or a prefix belongs to station.login. Lists collapse its values, which include password hashes.
export const isLoginKey = key => key.startsWith('login:');
