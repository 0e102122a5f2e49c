// Shows state as a sortable table, with one column per field when the values have the same shape.
import { html, useState } from '../lib/preact.js';
import { flash } from './listing.js';
import { brief } from './format.js';
import { own } from './ui.js';

export const maxColumns = 8;
const maxText = 200; // characters per cell

const isTable = v => v !== null && typeof v === 'object' && !Array.isArray(v);

// inOrder sorts names in descending order (newest first) by default, or ascending if the list is complete and contains a name
// without digits.
export function inOrder(names, order, isComplete) {
  const words = isComplete && names.some(name => !/\d/.test(name));
  order ||= words ? 'asc' : 'desc';
  const sorted = [...names].sort(); // JSON.parse puts integer keys first
  return { order, names: order === 'desc' ? sorted.reverse() : sorted };
}

// tableOf builds one row per key, with a column for each field that most values have. A cell is [key, value].
export function tableOf(folder, keys, state) {
  const tables = keys.map(key => state[key]).filter(isTable);
  const uses = new Map();
  if (tables.length > 1 && tables.length >= 0.8 * keys.length)
    for (const field of tables.flatMap(Object.keys)) uses.set(field, (uses.get(field) || 0) + 1);
  const columns = [...uses.keys()].filter(field => uses.get(field) >= tables.length / 2).slice(0, maxColumns);
  const cells = key =>
    columns.length && isTable(state[key]) ? columns.map(field => [key, own(state[key], field)]) : [[key, state[key]]];
  return { columns, rows: keys.map(key => ({ name: key.slice(folder.length) || key, key, cells: cells(key) })) };
}

// crossTable pivots keys such as customer:ada:orders and customer:ada:spent into a row "ada" with two columns. It returns null if
// the keys do not have that shape.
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
  if (rows.size < 2 || columns.size > maxColumns) return null;
  const { names } = inOrder([...rows.keys()], order);
  const sorted = [...columns].sort();
  return { columns: sorted, rows: names.map(name => ({ name, cells: sorted.map(field => rows.get(name).get(field) || []) })) };
}

const isTime = v => typeof v === 'string' && /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/.test(v);
const day = { day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit', second: '2-digit', hour12: false };

// Quote a string only if it looks like another type.
const plain = v =>
  typeof v === 'string' && /^(-?[\d.]+|true|false|null|)$/.test(v) ? JSON.stringify(v) : brief(v).slice(0, maxText);

function Text({ value }) {
  if (value === undefined) return html`<span class="quiet">–</span>`;
  if (isTime(value))
    return html`<time class="quiet" datetime=${value} title=${value}>${new Date(value).toLocaleString(undefined, day)}</time>`;
  return plain(value);
}

const compare = (a, b) => {
  if (a === b) return 0;
  if (a === undefined || b === undefined) return a === undefined ? 1 : -1; // missing values sort last
  return typeof a === typeof b ? (a < b ? -1 : 1) : typeof a < typeof b ? -1 : 1;
};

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

// Row renders one button per key: for the whole row or for each cell.
function Row({ row, columns, numbers, found, open, onOpen }) {
  const classes = key => `${key !== undefined && open === key ? 'open' : ''} ${flash(found, key)}`;
  const cell = ([key, value], i) => {
    const span = columns.length && row.cells.length < columns.length ? columns.length : null;
    const text = html`<${Text} value=${value} />`;
    return html`<td class="${numbers[i] && !span ? 'num' : ''} ${row.key ? '' : classes(key)}" colspan=${span}
      onClick=${() => key && !row.key && onOpen(key)}>
      ${row.key || !key ? text : html`<button class="link" aria-label=${key}>${text}</button>`}
    </td>`;
  };
  return html`<tr class=${row.key ? classes(row.key) : ''} onClick=${() => row.key && onOpen(row.key)}>
    <th scope="row">${row.key ? html`<button class="link">${row.name}</button>` : row.name}</th>
    ${row.cells.map(cell)}
    <td class="fill"></td>
  </tr>`;
}

// The station sorts by key, and the browser sorts by other columns. isPart means that there are more rows. An empty last column
// fills the remaining width.
export function Table({ columns, rows, found, onReverse, isPart, open, onOpen }) {
  const [sort, setSort] = useState(null);
  const numbers = columns.map((_, i) => rows.every(row => [undefined, 'number'].includes(typeof row.cells[i]?.[1])));
  const sortAt = at => setSort({ at, down: sort?.at === at && !sort.down });
  const byKey = () => (sort ? setSort(null) : onReverse());
  return html`<div class="sideways values">
    <table class="list ${columns.length ? 'columns' : ''}">
      ${
        columns.length > 0 &&
        html`<thead>
        <tr>
          <${Head} title="key" down=${sort ? undefined : found.order === 'desc'} onSort=${byKey} />
          ${columns.map(
            (title, i) => html`<${Head} key=${title} title=${title} isNumber=${numbers[i]}
            down=${sort?.at === i ? sort.down : undefined} onSort=${() => sortAt(i)} />`,
          )}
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
    ${sort && isPart && html`<p class="quiet" role="status">Sorting applies only to the ${rows.length} rows on this page.</p>`}
  </div>`;
}
