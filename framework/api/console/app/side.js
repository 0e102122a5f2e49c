// The sidebar: page links, and objects grouped by folder.
import { html, signal, computed, effect } from '../lib/preact.js';
import { path, pageName, pageOf, pages } from './route.js';
import { objects, modules, modulesByID, truncated, failing, isFailing, errorsOf, station, failure, byID } from './store.js';
import { number, Key } from './format.js';
import { Failure, Icon, Loading, own } from './ui.js';
import { openFind } from './find.js';
import { confirmLogOut } from './account.js';
import { drafts } from './drafts.js';
import { saveLocal, loadLocal } from './storage.js';
import { can, isLocal, me } from './session.js';

// ---- theme ----
const themes = ['system', 'light', 'dark'];
const theme = signal(loadLocal('station.theme', 'system'));
theme.subscribe(value => {
  document.documentElement.dataset.theme = value;
  saveLocal('station.theme', value);
});
const nextTheme = () => {
  theme.value = themes[(themes.indexOf(theme.value) + 1) % themes.length];
};

// ---- object list ----
const maxRows = 200; // per folder or filter result
const maxFailing = 8;
const manyObjects = 100; // with more, folders start collapsed

const filter = signal('');
const folded = signal(loadLocal('station.folded', {})); // which folders the user collapsed
const current = computed(() => (path.value[0] === 'o' ? path.value[1] : null));

const folderOf = o => o.path.slice(0, Math.max(0, o.path.lastIndexOf('/')));

const folders = computed(() => {
  const found = new Map();
  for (const o of objects.value || []) {
    const folder = folderOf(o);
    if (!found.has(folder)) found.set(folder, []);
    found.get(folder).push(o);
  }
  return [...found].sort(([a], [b]) => a.localeCompare(b));
});

function fold(folder, closed) {
  folded.value = { ...folded.value, [folder]: closed };
  saveLocal('station.folded', folded.value);
}

const isFolded = folder => folder !== '' && (own(folded.value, folder) ?? objects.value.length > manyObjects);

// Expand the current object's folder.
let shown;
effect(() => {
  const o = byID.value.get(current.value);
  if (!o || o.object_id === shown) return;
  shown = o.object_id;
  if (isFolded(folderOf(o))) fold(folderOf(o), false);
});

function Item({ id, name, errors, here }) {
  return html`<li>
    <a href=${pageOf.object(id)} aria-current=${here ? 'page' : null}>
      <span>${name}</span>
      ${drafts.value[id] && html`<i class="draft" role="img" title="Unsaved changes" aria-label="unsaved" />`}
      ${errors > 0 && html`<b title="${errors} errors in the last hour">${number(errors)}</b>`}
    </a>
  </li>`;
}

// A failing object appears in two lists, and is marked as current only in the first.
function List({ ids, nameOf = id => id, second, max = maxRows }) {
  const item = id => {
    const fails = isFailing(id);
    const here = id === current.value && !(second && failing.value.slice(0, maxFailing).includes(id));
    return html`<${Item} key=${id} id=${id} name=${nameOf(id)} errors=${fails ? errorsOf.value.get(id) : 0} here=${here} />`;
  };
  return html`<ul>
    ${ids.slice(0, max).map(item)}
    ${
      ids.length > max &&
      html`<li class="more">
      <button class="link" onClick=${() => openFind()}>Search ${number(ids.length - max)} more</button>
    </li>`
    }
  </ul>`;
}

function Folder({ name, list }) {
  const open = !isFolded(name);
  return html`<section>
    ${
      name &&
      html`<h3>
        <button class="plain" aria-expanded=${open} onClick=${() => fold(name, open)}>
          <${Icon} is="fold" /><span>${name}</span>${!open && html`<small>${number(list.length)}</small>`}
        </button>
      </h3>`
    }
    ${open && html`<${List} second ids=${list.map(o => o.object_id)} nameOf=${id => byID.value.get(id)?.file.replace(/\.lua$/, '')} />`}
  </section>`;
}

// Modules lists the files in lib/.
function Modules() {
  const open = !isFolded('lib');
  const list = modules.value;
  return html`<section>
    <h3>
      <button class="plain" aria-expanded=${open} onClick=${() => fold('lib', open)}>
        <${Icon} is="fold" /><span>Modules</span>${!open && html`<small>${number(list.length)}</small>`}
      </button>
    </h3>
    ${open && html`<${List} second ids=${list.map(m => m.object_id)} nameOf=${moduleName} />`}
  </section>`;
}

const moduleName = id => modulesByID.value.get(id)?.path.replace(/^lib\/|\.lua$/g, '');

function Objects() {
  if (failure.value && !objects.value) return html`<${Failure} error=${failure.value} />`;
  if (!objects.value) return html`<${Loading} />`;
  const wanted = filter.value.trim().toLowerCase();
  if (wanted) {
    const all = [...objects.value, ...modules.value];
    const found = all.filter(o => o.object_id.includes(wanted) || o.path.toLowerCase().includes(wanted));
    return found.length ? html`<${List} ids=${found.map(o => o.object_id)} />` : html`<p class="quiet">No matching objects.</p>`;
  }
  return html`
    ${
      failing.value.length > 0 &&
      html`<section class="failing">
      <h3>Failing</h3><${List} ids=${failing.value} max=${maxFailing} />
    </section>`
    }
    ${folders.value.map(([name, list]) => html`<${Folder} key=${name} name=${name} list=${list} />`)}
    ${modules.value.length > 0 && html`<${Modules} />`}
    ${
      truncated.value &&
      html`<p class="more">
      Showing the first ${number(objects.value.length)} objects. <button class="link" onClick=${() => openFind()}>Search</button>
    </p>`
    }
  `;
}

function walk(event) {
  const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
  if (!step) return;
  const stops = [...event.currentTarget.querySelectorAll('a, button, input')];
  const next = stops[stops.indexOf(document.activeElement) + step];
  if (!next) return;
  event.preventDefault();
  next.focus();
}

// ObjectList appears in the sidebar, or as its own page on a phone.
export const ObjectList = () =>
  html`<nav class="objects" aria-label="Objects" onKeyDown=${walk}>
    <div class="row">
      <h2>Objects</h2>
      ${
        can('deploy') &&
        html`<button class="plain" title="New object" aria-label="New object" onClick=${() => openFind('new')}>
          <${Icon} is="plus" />
        </button>`
      }
    </div>
    ${
      (objects.value?.length > 10 || filter.value) &&
      html`<input type="search" aria-label="Filter objects" placeholder="Filter" value=${filter.value}
        onInput=${e => (filter.value = e.target.value)} autocapitalize="none" spellcheck="false" />`
    }
    <${Objects} />
  </nav>`;

export function Side() {
  const page = pageName.value;
  const isCurrent = name => name === page || (name === 'objects' && page === 'o');
  const link = ({ name, title, to, isExtra }) =>
    html`<a class="to-${name} ${isExtra ? 'wide' : ''}" href=${to} aria-current=${isCurrent(name) ? 'page' : null}>
      <${Icon} is=${name} /><span>${title}</span>
    </a>`;
  return html`<div class="side">
    <a class="station" href=${pageOf.home}>
      <img src="/console/-/icon.svg" alt="" width="20" height="20" /><b>${station.value?.station_id || 'Station'}</b>
    </a>
    <nav aria-label="Pages">
      ${pages.map(link)}
      <a class="wide" href="/console/docs/" target="_self"><${Icon} is="docs" /><span>Docs</span></a>
      <button class="find" onClick=${() => openFind()}><${Icon} is="find" /><span>Search</span><${Key} k="K" /></button>
      ${link({ name: 'account', title: 'More', to: pageOf.account })}
    </nav>
    ${page !== 'objects' && html`<${ObjectList} />`}
    <footer>
      ${
        !isLocal() &&
        html`<div class="row">
          <a href=${pageOf.account} aria-label="Logged in as ${me.name}"><${Icon} is="account" /><span>${me.name}</span></a>
          <button class="plain" onClick=${confirmLogOut}>Log out</button>
        </div>`
      }
      <button class="plain" onClick=${nextTheme} title="Switch theme">
        <${Icon} is=${theme.value} /><span>Theme: ${theme.value}</span>
      </button>
    </footer>
  </div>`;
}
