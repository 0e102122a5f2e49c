// Panels that resize with the pointer or arrow keys. Widths are saved in the browser.
import { html, useRef } from '../lib/preact.js';
import { saveLocal, loadLocal } from './storage.js';

const widths = loadLocal('station.widths', {});

const apply = panel => document.documentElement.style.setProperty(`--${panel}-width`, widths[panel] + 'px');
Object.keys(widths).forEach(apply);

// Handle is a divider that resizes the panel to its left (or right, if right is set). Stylesheets read the width from
// var(--PANEL-width).
export function Handle({ panel, label, right, min = 160, max = 900 }) {
  const line = useRef();
  const resize = width => {
    widths[panel] = Math.round(Math.max(min, Math.min(max, width)));
    saveLocal('station.widths', widths);
    apply(panel);
    line.current.setAttribute('aria-valuenow', widths[panel]);
  };
  const neighbor = () => line.current[right ? 'nextElementSibling' : 'previousElementSibling'].getBoundingClientRect();
  const drag = event => {
    if (!line.current.hasPointerCapture(event.pointerId)) return;
    const box = neighbor();
    resize(right ? box.right - event.clientX : event.clientX - box.left);
  };
  const key = event => {
    const step = { ArrowLeft: -16, ArrowRight: 16 }[event.key];
    if (!step) return;
    event.preventDefault();
    resize(neighbor().width + (right ? -step : step));
  };
  return html`<div
    class="handle"
    ref=${line}
    role="separator"
    tabindex="0"
    aria-orientation="vertical"
    aria-label=${label}
    aria-valuemin=${min}
    aria-valuemax=${max}
    aria-valuenow=${widths[panel] || min}
    onPointerDown=${event => line.current.setPointerCapture(event.pointerId)}
    onPointerMove=${drag}
    onKeyDown=${key}
  />`;
}
