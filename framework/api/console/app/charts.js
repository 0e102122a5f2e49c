// Charts of the last hour, by the minute. All on a page show the same time: if you point at a minute of one, the others show it, too.
import { html, signal, useRef } from '../lib/preact.js';
import { now } from './store.js';
import { clock } from './words.js';

const minute = 60e3;
const pointed = signal(null); // the index of a minute

// ceiling gives the next round number above the highest value, which the scale ends at.
function ceiling(top) {
  const power = 10 ** Math.floor(Math.log10(Math.max(top, 1)));
  return [1, 2, 5, 10].map(n => n * power).find(n => n >= top);
}

// lastMinute estimates the value for the 60 seconds until now: that of the minute that has begun, with a share of the one before. A duration
// has no shares.
function lastMinute(values, since, isDuration) {
  const [before, current] = [0, ...values].slice(-2);
  if (isDuration) return current || before;
  const passed = (now.value - since) / minute - values.length + 1;
  return Math.round(current + before * Math.max(0, Math.min(1, 1 - passed)));
}

// Chart draws one number for each minute from since (in ms) on, as bars. The number above them is that of the last minute, or of the one that
// somebody points at. format writes a number.
export function Chart({ title, values, since, format, isDuration, tone = '' }) {
  const box = useRef();
  const n = values.length;
  const top = ceiling(Math.max(...values));
  const at = Math.min(pointed.value ?? n, n - 1);
  const time = i => clock(since + i * minute).slice(0, 5);
  const move = event => {
    const { left, width } = box.current.getBoundingClientRect();
    pointed.value = Math.max(0, Math.min(n - 1, Math.floor(((event.clientX - left) / width) * n)));
  };
  const height = v => (v ? Math.max(2, (100 * v) / top) : 0); // a single error among thousands can be seen
  return html`<figure class="chart ${tone}">
    <figcaption>
      <span>${title}</span>
      <b>${format(pointed.value == null ? lastMinute(values, since, isDuration) : values[at])}</b>
      <small>${pointed.value == null ? 'last minute' : 'at ' + time(at)}</small>
    </figcaption>
    <div class="plot" ref=${box} onPointerMove=${move} onPointerLeave=${() => (pointed.value = null)}>
      <svg viewBox="0 0 ${n} 100" preserveAspectRatio="none" role="img" aria-label="${title} by the minute, at most ${format(Math.max(...values))}">
        ${pointed.value != null && html`<rect class="at" x=${at} width="1" y="0" height="100" />`}
        ${values.map((v, i) => v > 0 && html`<rect x=${i + 0.12} width="0.76" y=${100 - height(v)} height=${height(v)} />`)}
      </svg>
      <small class="top">${format(top)}</small>
    </div>
    <div class="axis"><small>${time(0)}</small><small>${time(Math.floor(n / 2))}</small><small>now</small></div>
  </figure>`;
}

// Spark draws the calls of one object in a row of a table, with its errors in red.
export function Spark({ calls, errors }) {
  const top = Math.max(4, ...calls);
  const bar = (v, i, kind) =>
    v > 0 &&
    html`<rect class=${kind} x=${i + 0.1} width="0.8" y=${20 - Math.max(1.5, (20 * v) / top)} height=${Math.max(1.5, (20 * v) / top)} />`;
  return html`<svg class="spark" viewBox="0 0 ${calls.length} 20" preserveAspectRatio="none" aria-hidden="true">
    ${calls.map((v, i) => bar(v, i, 'calls'))} ${errors.map((v, i) => bar(v, i, 'errors'))}
  </svg>`;
}
