// The address names what is seen: /console/o/shop_orders/state?key=total. Links and the back button do the rest. No address does more than
// show something.
import { signal, computed } from '../lib/preact.js';

const here = signal(new URL(location.href));

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // a stray % in an address that somebody typed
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

// setParams changes parameters of the address; an empty one goes.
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

// pageOf gives the addresses of the pages.
export const pageOf = {
  overview: '/console/',
  objects: '/console/objects',
  stations: '/console/stations',
  logs: (fields = {}) => withQuery('/console/logs', fields),
  object: (id, tab = '', fields = {}) => withQuery(`/console/o/${encodeURIComponent(id)}${tab && '/' + tab}`, fields),
  // The object's own page, outside of the console.
  site: id => '/console/open?object=' + encodeURIComponent(id),
};

addEventListener('popstate', () => {
  here.value = new URL(location.href);
});

// A click on a link within the console changes the address alone. Links in the editor's shadow tree count, too.
document.addEventListener('click', event => {
  const link = event.composedPath().find(n => n.localName === 'a' && n.getAttribute('href')?.startsWith('/console/'));
  if (!link || link.target || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  go(link.href);
});
