// The Files tab: browse, upload and delete an object's files.
import { html, useRef, useState } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { Pages, flash, useListing } from './listing.js';
import { Preview } from './preview.js';
import { Handle } from './resize.js';
import { pageOf, params, setParams } from './route.js';
import { Empty, Failure, Icon, Loading, toast } from './ui.js';
import { Uploads, upload } from './upload.js';
import { Time, bytes, count } from './format.js';
import { can } from './session.js';

const maxRows = 100;

// Path shows breadcrumbs for the folder.
function Path({ id, folder }) {
  const parts = folder.split('/').slice(0, -1);
  const to = i => pageOf.object(id, 'files', i < 0 ? {} : { prefix: parts.slice(0, i + 1).join('/') + '/' });
  const crumb = (part, i) => (i < parts.length - 1 ? html`<a href=${to(i)}>${part}</a>` : html`<b>${part}</b>`);
  return html`<nav class="path" aria-label="Folder">
    ${folder && html`<a href=${to(-1)}>Files</a>`}
    ${parts.map((part, i) => html`<span aria-hidden="true">/</span>${crumb(part, i)}`)}
  </nav>`;
}

const Folder = ({ id, group, name }) =>
  html`<tr>
    <th scope="row"><a href=${pageOf.object(id, 'files', { prefix: group.prefix })}>${name}/</a></th>
    <td class="num">${bytes(group.size)}</td>
    <td class="wide quiet">${count(group.count, 'file')}</td>
    <td><${Time} t=${group.time} /></td>
  </tr>`;

const File = ({ file, name, classes, onOpen }) =>
  html`<tr class=${classes} onClick=${() => onOpen(file.name)}>
    <th scope="row"><button class="link">${name}</button></th>
    <td class="num">${bytes(file.size)}</td>
    <td class="wide quiet">${file.type}</td>
    <td><${Time} t=${file.time} /></td>
  </tr>`;

function List({ id, folder, found, order, onOrder, open, onOpen }) {
  const rows = [...found.files, ...found.groups];
  const nameOf = row => row.name || row.prefix;
  const first = order === 'name' ? (a, b) => (nameOf(a) < nameOf(b) ? -1 : 1) : (a, b) => (a.time > b.time ? -1 : 1);
  const head = (title, by, direction) =>
    html`<th aria-sort=${order === by ? direction : null}>
      <button class="link" onClick=${() => onOrder(by)}>
        ${title}${order === by && html`<span aria-hidden="true">${by === 'name' ? ' ↑' : ' ↓'}</span>`}
      </button>
    </th>`;
  return html`<table class="list">
    <thead>
      <tr>
        ${head('Name', 'name', 'ascending')}<th class="num">Size</th><th class="wide">Type</th>
        ${head('Modified', 'newest', 'descending')}
      </tr>
    </thead>
    <tbody>
      ${rows.sort(first).map(row =>
        row.prefix
          ? html`<${Folder} key=${row.prefix} id=${id} group=${row} name=${row.prefix.slice(folder.length, -1)} />`
          : html`<${File} key=${row.name} file=${row} name=${row.name.slice(folder.length)}
              classes="${row.name === open ? 'open' : ''} ${flash(found, row.name)}" onOpen=${onOpen} />`,
      )}
    </tbody>
  </table>`;
}

function Rows({ id, folder, open, onOpen }) {
  const [order, setOrder] = useState('newest');
  const [cursors, setCursors] = useState([]);
  const cursor = cursors.at(-1);
  const read = () => apiFetch(object(id, '/files', { delimiter: '/', prefix: folder, order, limit: maxRows, cursor }));
  const affected = event => (event.files || []).filter(f => f.object_id === id && f.name.startsWith(folder)).map(f => f.name);
  const found = useListing(id, read, affected, [order, cursor]);
  const onOrder = by => {
    setCursors([]);
    setOrder(by);
  };
  if (!found.files) return found.error ? html`<${Failure} error=${found.error} reload=${found.reload} />` : html`<${Loading} />`;
  if (!found.files.length && !found.groups.length && !cursor) return html`<${NoFiles} folder=${folder} />`;
  return html`
    ${found.error && html`<${Failure} error=${found.error} reload=${found.reload} />`}
    <${List} id=${id} folder=${folder} found=${found} order=${order} onOrder=${onOrder} open=${open} onOpen=${onOpen} />
    <${Pages} cursors=${cursors} next=${found.next_cursor} onMove=${setCursors} />
  `;
}

const NoFiles = ({ folder }) =>
  folder
    ? html`<${Empty} title="This folder is empty" />`
    : html`<${Empty} title="This object has no files yet">
        ${can('write') && html`<p>Drop files here to upload them.</p>`}
        ${can('deploy') && html`<p>Scripts store files with<br /><code>files.put("name.txt", bytes, "text/plain")</code>.</p>`}
      <//>`;

export function Files({ id }) {
  const folder = params.value.get('prefix') || '';
  const open = params.value.get('file');
  const [dragging, setDragging] = useState(false);
  const input = useRef();
  const button = useRef();
  const list = useRef();
  const opener = useRef();
  const put = list => upload(id, folder, [...list]);
  const drop = event => {
    event.preventDefault();
    if (!can('write')) return;
    setDragging(false);
    const isFolder = [...event.dataTransfer.items].some(item => item.webkitGetAsEntry?.()?.isDirectory);
    if (isFolder) toast('Folders cannot be dropped here. To upload a folder, run "station files put".', { isError: true });
    else put(event.dataTransfer.files);
  };
  const drag = event => {
    event.preventDefault();
    setDragging(can('write'));
  };
  const onOpen = name => {
    opener.current = document.activeElement;
    setParams({ file: name });
  };
  const close = () => {
    setParams({ file: null });
    (opener.current?.isConnected ? opener.current : button.current || list.current).focus();
  };
  return html`<div class="files" onDragOver=${drag}
    onDragLeave=${e => e.currentTarget.contains(e.relatedTarget) || setDragging(false)} onDrop=${drop}>
    <div class="bar">
      <${Path} id=${id} folder=${folder} />
      <span class="grow" />
      <input ref=${input} type="file" multiple hidden aria-label="Files to upload" onChange=${e => {
        put(e.target.files);
        e.target.value = '';
      }} />
      ${can('write') && html`<button ref=${button} onClick=${() => input.current.click()}><${Icon} is="plus" />Upload</button>`}
    </div>
    <${Uploads} id=${id} />
    <div class="two">
      <div class="scroll" tabindex="-1" ref=${list}>
        <${Rows} key=${folder} id=${id} folder=${folder} open=${open} onOpen=${onOpen} />
      </div>
      ${
        open &&
        html`<${Handle} panel="value" label="Resize preview" right />
          <aside class="panel" aria-label="File"><${Preview} key=${open} id=${id} name=${open} onClose=${close} /></aside>`
      }
    </div>
    ${dragging && html`<div class="drop">Drop to upload</div>`}
  </div>`;
}
