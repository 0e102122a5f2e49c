// Keys and values as a table: columns where the values are alike, which can be sorted.
import { html, useState } from '../lib/preact.js';
import { flash } from './listing.js';
import { brief } from './words.js';
import { own } from './ui.js';

export const mostColumns = 8;
const mostText = 200; // characters of a cell

const isTable = v => v !== null && typeof v === 'object' && !Array.isArray(v);

// inOrder sorts names as they were asked for. Where nobody has asked, those with numbers are entries, whose newest come first, and others are
// words, from a to z. isWhole: there are no others.
export function inOrder(names, order, isWhole) {
  const words = isWhole && names.some(name => !/\d/.test(name));
  order ||= words ? 'asc' : 'desc';
  const sorted = [...names].sort(); // JSON.parse puts keys such as "10" first
  return { order, names: order === 'desc' ? sorted.reverse() : sorted };
}

// tableOf makes each key a row, and the fields that most of the values have its columns. A cell is [key, value].
export function tableOf(folder, keys, state) {
  const tables = keys.map(key => state[key]).filter(isTable);
  const uses = new Map();
  if (tables.length > 1 && tables.length >= 0.8 * keys.length)
    for (const field of tables.flatMap(Object.keys)) uses.set(field, (uses.get(field) || 0) + 1);
  const columns = [...uses.keys()].filter(field => uses.get(field) >= tables.length / 2).slice(0, mostColumns);
  const cells = key =>
    columns.length && isTable(state[key]) ? columns.map(field => [key, own(state[key], field)]) : [[key, state[key]]];
  return { columns, rows: keys.map(key => ({ name: key.slice(folder.length) || key, key, cells: cells(key) })) };
}

// crossTable makes one row of keys such as customer:ada:orders and customer:ada:spent: "ada" with two columns. It gives null if they do not fit.
export function crossTable(folder, state, order) {
  const rows = new Map();
  const columns = new Set();
  for (const [key, value] of Object.entries(state)) {
    const [name, field, ...more] = key.slice(folder.length).split(':');
    if (!field || more.length || (value !== null && typeof value === 'object')) return null;
    columns.add(field);
    if (!rows.has(name)) rows.set(name, new Map());
    rows.get(name).set(field, [key, value]);
  }
  if (rows.size < 2 || columns.size > mostColumns) return null;
  const { names } = inOrder([...rows.keys()], order);
  const sorted = [...columns].sort();
  return { columns: sorted, rows: names.map(name => ({ name, cells: sorted.map(field => rows.get(name).get(field) || []) })) };
}

const isTime = v => typeof v === 'string' && /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/.test(v);
const day = { day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit', second: '2-digit', hour12: false };

// A text stands without quotes, unless it would pass for something else.
const plain = v =>
  typeof v === 'string' && /^(-?[\d.]+|true|false|null|)$/.test(v) ? JSON.stringify(v) : brief(v).slice(0, mostText);

function Text({ value }) {
  if (value === undefined) return html`<span class="quiet">–</span>`;
  if (isTime(value))
    return html`<time class="quiet" datetime=${value} title=${value}>${new Date(value).toLocaleString(undefined, day)}</time>`;
  return plain(value);
}

const compare = (a, b) => {
  if (a === b) return 0;
  if (a === undefined || b === undefined) return a === undefined ? 1 : -1; // what is missing comes last
  return typeof a === typeof b ? (a < b ? -1 : 1) : typeof a < typeof b ? -1 : 1;
};

// sortBy sorts rows by a column, { at, down }.
function sortBy(rows, sort) {
  if (!sort) return rows;
  const sorted = [...rows].sort((a, b) => compare(a.cells[sort.at]?.[1], b.cells[sort.at]?.[1]));
  return sort.down ? sorted.reverse() : sorted;
}

function Head({ title, isNumber, down, onSort }) {
  const arrow = down === undefined ? '' : down ? ' ↓' : ' ↑';
  return html`<th class=${isNumber ? 'num' : ''} aria-sort=${arrow && (down ? 'descending' : 'ascending')}>
    <button class="link" onClick=${onSort}>${title}${arrow && html`<span aria-hidden="true">${arrow}</span>`}</button>
  </th>`;
}

// Row has one button if its value is that of one key, and else one in each cell.
function Row({ row, columns, numbers, found, open, onOpen }) {
  const look = key => `${key !== undefined && open === key ? 'open' : ''} ${flash(found, key)}`;
  const cell = ([key, value], i) => {
    const span = columns.length && row.cells.length < columns.length ? columns.length : null;
    return html`<td class="${numbers[i] && !span ? 'num' : ''} ${row.key ? '' : look(key)}" colspan=${span} onClick=${() => key && !row.key && onOpen(key)}>
      ${row.key || !key ? html`<${Text} value=${value} />` : html`<button class="link" aria-label=${key}><${Text} value=${value} /></button>`}
    </td>`;
  };
  return html`<tr class=${row.key ? look(row.key) : ''} onClick=${() => row.key && onOpen(row.key)}>
    <th scope="row">${row.key ? html`<button class="link">${row.name}</button>` : row.name}</th>
    ${row.cells.map(cell)}
    <td class="fill"></td>
  </tr>`;
}

// Table shows rows. The column of the keys is sorted by the station, and others by the browser: isPart says that there are more rows.
// An empty column takes the room that is left.
export function Table({ columns, rows, found, onTurn, isPart, open, onOpen }) {
  const [sort, setSort] = useState(null);
  const numbers = columns.map((_, i) => rows.every(row => [undefined, 'number'].includes(typeof row.cells[i]?.[1])));
  const sortAt = at => setSort({ at, down: sort?.at === at && !sort.down });
  const byKey = () => (sort ? setSort(null) : onTurn());
  return html`<div class="sideways values">
    <table class="list ${columns.length ? 'columns' : ''}">
      ${
        columns.length > 0 &&
        html`<thead>
        <tr>
          <${Head} title="key" down=${sort ? undefined : found.order === 'desc'} onSort=${byKey} />
          ${columns.map((title, i) => html`<${Head} key=${title} title=${title} isNumber=${numbers[i]} down=${sort?.at === i ? sort.down : undefined} onSort=${() => sortAt(i)} />`)}
          <td class="fill"></td>
        </tr>
      </thead>`
      }
      <tbody>
        ${sortBy(rows, sort).map(
          row =>
            html`<${Row} key=${row.name} row=${row} columns=${columns} numbers=${numbers} found=${found} open=${open} onOpen=${onOpen} />`,
        )}
      </tbody>
    </table>
    ${sort && isPart && html`<p class="quiet" role="status">Only these ${rows.length} rows are sorted. There are more.</p>`}
  </div>`;
}
