// Client-side routing. The URL determines the view, as in /console/o/shop_orders/state?key=total. Opening a URL never has side
// effects.
import { signal, computed } from '../lib/preact.js';

const here = signal(new URL(location.href));

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // malformed percent-encoding
  }
}

export const path = computed(() =>
  here.value.pathname
    .replace(/^\/console\/?/, '')
    .split('/')
    .map(decoded),
);
export const params = computed(() => here.value.searchParams);

export function go(to, { replace = false } = {}) {
  const next = new URL(to, location.href);
  if (next.href === location.href) return;
  history[replace ? 'replaceState' : 'pushState'](null, '', next);
  here.value = next;
}

// setParams updates query parameters and removes empty ones.
export function setParams(changes, options = { replace: true }) {
  const next = new URL(here.value);
  for (const [name, value] of Object.entries(changes)) {
    if (value == null || value === '') next.searchParams.delete(name);
    else next.searchParams.set(name, value);
  }
  go(next, options);
}

const withQuery = (address, fields) => {
  const text = new URLSearchParams(fields).toString();
  return text ? `${address}?${text}` : address;
};

// pageOf builds page URLs.
export const pageOf = {
  overview: '/console/',
  objects: '/console/objects',
  stations: '/console/stations',
  logs: (fields = {}) => withQuery('/console/logs', fields),
  object: (id, tab = '', fields = {}) => withQuery(`/console/o/${encodeURIComponent(id)}${tab && '/' + tab}`, fields),
  // The object's own site, outside the console.
  site: id => '/console/open?object=' + encodeURIComponent(id),
};

addEventListener('popstate', () => {
  here.value = new URL(location.href);
});

// Handle console links without a page load, including links in the editor's shadow DOM.
document.addEventListener('click', event => {
  const link = event.composedPath().find(n => n.localName === 'a' && n.getAttribute('href')?.startsWith('/console/'));
  if (!link || link.target || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  go(link.href);
});
