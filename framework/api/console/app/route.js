// Client-side routing. The URL determines the view, as in /console/o/shop_orders/state?key=total. Opening a URL never has side
// effects.
import { signal, computed } from '../lib/preact.js';
import { can, me } from './session.js';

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
  home: '/console/',
  overview: can('deploy') ? '/console/' : '/console/overview',
  account: '/console/account',
  objects: '/console/objects',
  stations: '/console/stations',
  logs: (fields = {}) => withQuery('/console/logs', fields),
  object(id, tab = '', fields = {}) {
    const segment = !tab || (tab === 'code' && can('deploy')) ? '' : '/' + tab; // the first tab needs no segment
    return withQuery(`/console/o/${encodeURIComponent(id)}${segment}`, fields);
  },
  // The preview of an undo.
  undo: (id, fields) => pageOf.object(id, 'history/undo', fields),
  // The object's own site, outside the console.
  site: id => '/console/open?object=' + encodeURIComponent(id),
};

// pages lists the pages that the login may open, in the order of the sidebar. Extra pages are not in a phone's navigation bar.
export const pages = [
  !can('deploy') && { name: 'data', title: 'Data', to: pageOf.home },
  { name: 'overview', title: 'Overview', to: pageOf.overview },
  can('deploy') && { name: 'objects', title: 'Objects', to: pageOf.objects },
  { name: 'logs', title: 'Logs', to: pageOf.logs() },
  !me.only && { name: 'deployments', title: 'Deployments', to: '/console/deployments', isExtra: true },
  !me.only && { name: 'stations', title: 'Stations', to: pageOf.stations },
  can('admin') && { name: 'backups', title: 'Backups', to: '/console/backups', isExtra: true },
  can('admin') && { name: 'tokens', title: 'Tokens', to: '/console/tokens', isExtra: true },
  can('admin') && { name: 'audit', title: 'Audit trail', to: '/console/audit', isExtra: true },
].filter(Boolean);

// pageName is the name of the current page: a name in pages, 'account', or 'o' for an object.
export const pageName = computed(() => path.value[0] || pages[0].name);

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
