// Panels that can be resized, by the pointer and with the arrow keys. The browser keeps their widths.
import { html, useRef } from '../lib/preact.js';
import { keep, kept } from './kept.js';

const widths = kept('station.widths', {});

const apply = panel => document.documentElement.style.setProperty(`--${panel}-width`, widths[panel] + 'px');
Object.keys(widths).forEach(apply);

// Handle is the line between two panels. The style sheets give panel its width: var(--PANEL-width, 400px). It is on the left of the handle,
// or on its right.
export function Handle({ panel, label, right, least = 160, most = 900 }) {
  const line = useRef();
  const resize = width => {
    widths[panel] = Math.round(Math.max(least, Math.min(most, width)));
    keep('station.widths', widths);
    apply(panel);
    line.current.setAttribute('aria-valuenow', widths[panel]);
  };
  const neighbour = () => line.current[right ? 'nextElementSibling' : 'previousElementSibling'].getBoundingClientRect();
  const drag = event => {
    if (!line.current.hasPointerCapture(event.pointerId)) return;
    const box = neighbour();
    resize(right ? box.right - event.clientX : event.clientX - box.left);
  };
  const key = event => {
    const step = { ArrowLeft: -16, ArrowRight: 16 }[event.key];
    if (!step) return;
    event.preventDefault();
    resize(neighbour().width + (right ? -step : step));
  };
  return html`<div
    class="handle"
    ref=${line}
    role="separator"
    tabindex="0"
    aria-orientation="vertical"
    aria-label=${label}
    aria-valuemin=${least}
    aria-valuemax=${most}
    aria-valuenow=${widths[panel] || least}
    onPointerDown=${event => line.current.setPointerCapture(event.pointerId)}
    onPointerMove=${drag}
    onKeyDown=${key}
  />`;
}
