// The files of an object: look, put, take away.
import { html, useRef, useState } from '../lib/preact.js';
import { ask, object } from './api.js';
import { Pages, flash, useListing } from './listing.js';
import { Preview } from './preview.js';
import { Handle } from './resize.js';
import { pageOf, params, setParams } from './route.js';
import { Empty, Failure, Icon, Waiting, say } from './ui.js';
import { Uploads, upload } from './upload.js';
import { Time, bytes, count } from './words.js';

const mostRows = 100;

// Path shows the folder, and leads to those above it.
function Path({ id, folder }) {
  const parts = folder.split('/').slice(0, -1);
  const to = i => pageOf.object(id, 'files', i < 0 ? {} : { prefix: parts.slice(0, i + 1).join('/') + '/' });
  return html`<nav class="path" aria-label="Folder">
    ${folder && html`<a href=${to(-1)}>Files</a>`}
    ${parts.map((part, i) => html`<span aria-hidden="true">/</span>${i < parts.length - 1 ? html`<a href=${to(i)}>${part}</a>` : html`<b>${part}</b>`}`)}
  </nav>`;
}

const Folder = ({ id, group, name }) =>
  html`<tr>
    <th scope="row"><a href=${pageOf.object(id, 'files', { prefix: group.prefix })}>${name}/</a></th>
    <td class="num">${bytes(group.size)}</td>
    <td class="wide quiet">${count(group.count, 'file')}</td>
    <td><${Time} t=${group.time} /></td>
  </tr>`;

const File = ({ file, name, look, onOpen }) =>
  html`<tr class=${look} onClick=${() => onOpen(file.name)}>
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
      <button class="link" onClick=${() => onOrder(by)}>${title}${order === by && html`<span aria-hidden="true">${by === 'name' ? ' ↑' : ' ↓'}</span>`}</button>
    </th>`;
  return html`<table class="list">
    <thead>
      <tr>${head('Name', 'name', 'ascending')}<th class="num">Size</th><th class="wide">Type</th>${head('Stored', 'newest', 'descending')}</tr>
    </thead>
    <tbody>
      ${rows.sort(first).map(row =>
        row.prefix
          ? html`<${Folder} key=${row.prefix} id=${id} group=${row} name=${row.prefix.slice(folder.length, -1)} />`
          : html`<${File} key=${row.name} file=${row} name=${row.name.slice(folder.length)}
              look="${row.name === open ? 'open' : ''} ${flash(found, row.name)}" onOpen=${onOpen} />`,
      )}
    </tbody>
  </table>`;
}

// Rows shows a folder, page by page.
function Rows({ id, folder, open, onOpen }) {
  const [order, setOrder] = useState('newest');
  const [cursors, setCursors] = useState([]);
  const cursor = cursors.at(-1);
  const read = () => ask(object(id, '/files', { delimiter: '/', prefix: folder, order, limit: mostRows, cursor }));
  const concerns = event => (event.files || []).filter(f => f.object_id === id && f.name.startsWith(folder)).map(f => f.name);
  const found = useListing(id, read, concerns, [order, cursor]);
  const onOrder = by => {
    setCursors([]);
    setOrder(by);
  };
  if (!found.files) return found.error ? html`<${Failure} error=${found.error} again=${found.again} />` : html`<${Waiting} />`;
  if (!found.files.length && !found.groups.length && !cursor) return html`<${NoFiles} folder=${folder} />`;
  return html`
    ${found.error && html`<${Failure} error=${found.error} again=${found.again} />`}
    <${List} id=${id} folder=${folder} found=${found} order=${order} onOrder=${onOrder} open=${open} onOpen=${onOpen} />
    <${Pages} cursors=${cursors} next=${found.next_cursor} onMove=${setCursors} />
  `;
}

const NoFiles = ({ folder }) =>
  folder
    ? html`<${Empty} title="There is nothing in this folder" />`
    : html`<${Empty} title="This object has no files yet">
        <p>Drop some here, or keep them from a script with<br /><code>files.put("name.txt", bytes, "text/plain")</code>.</p>
      <//>`;

export function Files({ id }) {
  const folder = params.value.get('prefix') || '';
  const open = params.value.get('file');
  const [over, setOver] = useState(false);
  const input = useRef();
  const button = useRef();
  const opener = useRef();
  const put = list => upload(id, folder, [...list]);
  const drop = event => {
    event.preventDefault();
    setOver(false);
    const isFolder = [...event.dataTransfer.items].some(item => item.webkitGetAsEntry?.()?.isDirectory);
    if (isFolder) say('Only files can be dropped here. "station files put" stores a folder.', { bad: true });
    else put(event.dataTransfer.files);
  };
  const drag = event => {
    event.preventDefault();
    setOver(true);
  };
  const onOpen = name => {
    opener.current = document.activeElement;
    setParams({ file: name });
  };
  const close = () => {
    setParams({ file: null });
    (opener.current?.isConnected ? opener : button).current.focus();
  };
  return html`<div class="files" onDragOver=${drag} onDragLeave=${e => e.currentTarget.contains(e.relatedTarget) || setOver(false)} onDrop=${drop}>
    <div class="bar">
      <${Path} id=${id} folder=${folder} />
      <span class="grow" />
      <input ref=${input} type="file" multiple hidden aria-label="Files to upload" onChange=${e => {
        put(e.target.files);
        e.target.value = '';
      }} />
      <button ref=${button} onClick=${() => input.current.click()}><${Icon} is="plus" />Upload</button>
    </div>
    <${Uploads} id=${id} />
    <div class="two">
      <div class="scroll" tabindex="-1"><${Rows} key=${folder} id=${id} folder=${folder} open=${open} onOpen=${onOpen} /></div>
      ${
        open &&
        html`<${Handle} panel="value" label="Width of the preview" right />
          <aside class="panel" aria-label="File"><${Preview} key=${open} id=${id} name=${open} onClose=${close} /></aside>`
      }
    </div>
    ${over && html`<div class="drop">Drop to upload</div>`}
  </div>`;
}
