// Per-minute charts of the last hour. Hovering over one chart highlights the same minute in all of them.
import { html, signal, useRef } from '../lib/preact.js';
import { now } from './store.js';
import { clock } from './format.js';

const minute = 60e3;
const hovered = signal(null); // index of the hovered minute

// ceiling rounds the highest value up to get the axis maximum.
function ceiling(top) {
  const power = 10 ** Math.floor(Math.log10(Math.max(top, 1)));
  return [1, 2, 5, 10].map(n => n * power).find(n => n >= top);
}

// lastMinute estimates the total for the last 60 seconds: the current minute plus a share of the previous one. Durations are not
// prorated.
function lastMinute(values, since, isDuration) {
  const [before, current] = [0, ...values].slice(-2);
  if (isDuration) return current || before;
  const passed = (now.value - since) / minute - values.length + 1;
  return Math.round(current + before * Math.max(0, Math.min(1, 1 - passed)));
}

// Chart draws one bar per minute, starting at since (in ms). The caption shows the hovered or latest minute.
export function Chart({ title, values, since, format, isDuration, tone = '' }) {
  const box = useRef();
  const n = values.length;
  const top = ceiling(Math.max(...values));
  const at = Math.min(hovered.value ?? n, n - 1);
  const time = i => clock(since + i * minute).slice(0, 5);
  const move = event => {
    const { left, width } = box.current.getBoundingClientRect();
    hovered.value = Math.max(0, Math.min(n - 1, Math.floor(((event.clientX - left) / width) * n)));
  };
  const height = v => (v ? Math.max(2, (100 * v) / top) : 0); // keep small values visible
  return html`<figure class="chart ${tone}">
    <figcaption>
      <span>${title}</span>
      <b>${format(hovered.value == null ? lastMinute(values, since, isDuration) : values[at])}</b>
      <small>${hovered.value == null ? 'last minute' : 'at ' + time(at)}</small>
    </figcaption>
    <div class="plot" ref=${box} onPointerMove=${move} onPointerLeave=${() => (hovered.value = null)}>
      <svg viewBox="0 0 ${n} 100" preserveAspectRatio="none" role="img"
        aria-label="${title}, last hour, peak ${format(Math.max(...values))}">
        ${hovered.value != null && html`<rect class="at" x=${at} width="1" y="0" height="100" />`}
        ${values.map((v, i) => v > 0 && html`<rect x=${i + 0.12} width="0.76" y=${100 - height(v)} height=${height(v)} />`)}
      </svg>
      <small class="top">${format(top)}</small>
    </div>
    <div class="axis"><small>${time(0)}</small><small>${time(Math.floor(n / 2))}</small><small>now</small></div>
  </figure>`;
}

// Spark draws a sparkline of an object's calls, with errors in red.
export function Spark({ calls, errors }) {
  const top = Math.max(4, ...calls);
  const bar = (v, i, kind) =>
    v > 0 &&
    html`<rect class=${kind} x=${i + 0.1} width="0.8" y=${20 - Math.max(1.5, (20 * v) / top)} height=${Math.max(1.5, (20 * v) / top)} />`;
  return html`<svg class="spark" viewBox="0 0 ${calls.length} 20" preserveAspectRatio="none" aria-hidden="true">
    ${calls.map((v, i) => bar(v, i, 'calls'))} ${errors.map((v, i) => bar(v, i, 'errors'))}
  </svg>`;
}
