// Shows state as a table with one column per field, and edits single fields in place.
import { html, useLayoutEffect, useRef, useState } from '../lib/preact.js';
import { fetchWithTag, object } from './api.js';
import { flash } from './listing.js';
import { Expiry, brief, isLoginKey } from './format.js';
import { own, toast, useIsMounted } from './ui.js';
import { can } from './session.js';

const maxText = 200; // characters per cell
const maxAttempts = 5; // to save a field while the row's other fields keep changing

// wholeValue is the field name that stands for a row's whole value. Other names escape special characters with a backslash.
export const wholeValue = '.';
export const titleOf = field => (field === wholeValue ? 'value' : field.replace(/\\(.)/g, '$1'));

const isObject = v => v !== null && typeof v === 'object' && !Array.isArray(v);
const fieldOf = (value, field) => (field === wholeValue ? value : isObject(value) ? own(value, titleOf(field)) : undefined);

// asJSON returns text if it is JSON, and otherwise encodes it as a string.
export function asJSON(text) {
  try {
    JSON.parse(text);
    return text;
  } catch {
    return JSON.stringify(text);
  }
}

// saveField sets a field to the given JSON text, provided that the field still has the value seen. Otherwise, it throws an error
// whose property "current" holds the new value. The station leaves the other fields untouched.
async function saveField(id, key, field, seen, text) {
  for (let attempt = 1; ; attempt++) {
    const { body, tag } = await fetchWithTag(object(id, '/state', { key }));
    const value = fieldOf(body.state[key], field);
    if (JSON.stringify(value) !== JSON.stringify(seen)) {
      const change = value === undefined ? 'was removed' : `changed to ${plain(value)}`;
      throw Object.assign(new Error(`This field ${change} in the meantime.`), { current: { value } });
    }
    try {
      const headers = { 'Content-Type': 'application/json', 'If-Match': tag };
      return await fetchWithTag(object(id, '/state', { key, field }), { method: 'PUT', headers, body: text });
    } catch (error) {
      if (error.code !== 'precondition_failed' || attempt === maxAttempts) throw error;
    }
  }
}

// FieldEditor edits a string as plain text and any other value as JSON, so that an edit never changes a type by accident. A missing
// or null field accepts both. isEdited is a ref that tells the table whether there are unsaved changes.
function FieldEditor({ id, name, field, value, isEdited, onClose }) {
  const initial = value === undefined ? '' : brief(value);
  const [text, setText] = useState(initial);
  const [conflict, setConflict] = useState(null); // { value }
  const [error, setError] = useState(null);
  const [isSaving, setSaving] = useState(false);
  const isMounted = useIsMounted();
  const area = useRef();
  useLayoutEffect(() => {
    area.current.focus();
    area.current.select();
    area.current.form.scrollIntoView({ block: 'nearest', inline: 'nearest' });
  }, []);
  isEdited.current = text !== initial;
  const label = `${titleOf(field)} of ${name}`;
  const save = async event => {
    event.preventDefault();
    if (isSaving) return;
    if (text === initial && !conflict) return onClose();
    const json = typeof value === 'string' ? JSON.stringify(text) : value == null ? asJSON(text) : text;
    const seen = conflict ? conflict.value : value;
    setSaving(true);
    try {
      await saveField(id, name, field, seen, json);
      const undo = () => saveField(id, name, field, JSON.parse(json), JSON.stringify(seen));
      toast(`Saved ${label}.`, seen === undefined ? {} : { action: 'Undo', run: undo });
      if (isMounted.current) onClose(true);
    } catch (error) {
      if (!isMounted.current) toast(`Could not save ${label}: ${error.message}`, { isError: true });
      setSaving(false);
      setError(error);
      if (error.current) setConflict(error.current);
    }
  };
  const onKey = event => {
    if (event.isComposing) return;
    if (event.key === 'Escape') onClose();
    if (event.key === 'Enter' && !event.shiftKey && event.target === area.current) save(event);
  };
  return html`<form onSubmit=${save} onKeyDown=${onKey}>
    <textarea ref=${area} rows="1" aria-label=${label} spellcheck="false" autocapitalize="none" readOnly=${isSaving}
      value=${text} onInput=${event => setText(event.target.value)} />
    ${error && html`<p class="err" role="alert">${error.message}</p>`}
    <div class="row">
      <button class="main">${conflict ? 'Overwrite' : 'Save'}</button>
      <button type="button" onClick=${() => onClose()}>Cancel</button>
    </div>
  </form>`;
}

const isTime = v => typeof v === 'string' && /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/.test(v);
const dateAndTime = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23' });

// Quote a string only if it looks like another type.
const plain = v =>
  (typeof v === 'string' && /^(-?[\d.]+|true|false|null|\s*)$/.test(v) ? JSON.stringify(v) : brief(v)).slice(0, maxText);

function textOf(value) {
  if (value === undefined) return html`<span class="quiet">–</span>`;
  if (isTime(value) && !isNaN(new Date(value)))
    return html`<time class="quiet" datetime=${value} title=${value}>${dateAndTime.format(new Date(value))}</time>`;
  return plain(value);
}

// Head is a column heading. order is set if the rows are sorted by this column.
function Head({ title, isNumber, order, onSort }) {
  const arrow = order && html`<span aria-hidden="true">${order === 'desc' ? ' ↓' : ' ↑'}</span>`;
  return html`<th class=${isNumber ? 'num' : ''} aria-sort=${order && (order === 'desc' ? 'descending' : 'ascending')}>
    <button class="link" onClick=${() => onSort(order === 'asc' ? 'desc' : 'asc')}>${title}${arrow}</button>
  </th>`;
}

const steps = { ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1] };

// moveFocus lets the arrow keys move between cells. Only the keys are tab stops, because a table may have thousands of cells.
function moveFocus(event) {
  const step = steps[event.key];
  if (!step || event.altKey || event.metaKey || !event.target.matches('.link')) return;
  event.preventDefault();
  let [row, column] = [event.target.closest('tr').rowIndex, event.target.parentNode.cellIndex];
  for (let cell; (cell = event.currentTarget.rows[(row += step[0])]?.cells[(column += step[1])]);) {
    const button = cell.querySelector('textarea, .link');
    if (button) return button.focus();
  }
}

// Table shows found, a page of rows. The table has headings only if onSort is set. place identifies the query.
export function Table({ id, found, place, open, onOpen, onSort, onSaved }) {
  const [edit, setEdit] = useState(null); // { key, field, found }
  const table = useRef();
  const isEdited = useRef(false);
  const edited = useRef(); // the cell to refocus when the editor closes
  useLayoutEffect(() => setEdit(null), [place]); // a deferred effect could close an editor that has just opened
  useLayoutEffect(() => {
    if (edit) return;
    if (document.activeElement === document.body) edited.current?.querySelector('button')?.focus();
    edited.current = null;
  }, [edit]);
  const shown = edit?.found || found; // updates must not move or remove the row that is being edited
  const { rows, fields, folder, sort, order } = shown;
  const titles = new Set(fields.filter(field => field !== wholeValue).map(titleOf));
  const isCovered = value =>
    isObject(value) && Object.keys(value).length > 0 && Object.keys(value).every(name => titles.has(name));
  const applies = (row, field) => (field === wholeValue ? !isCovered(row.value) : isObject(row.value));
  const isNumber = fields.map(f => rows.every(row => !applies(row, f) || typeof (fieldOf(row.value, f) ?? 0) === 'number'));
  const expiring = rows.some(row => row.expires_at);

  const startEdit = (event, key, field) => {
    if (!can('write')) return onOpen(key); // shows the whole value
    if (edit && isEdited.current) return table.current.querySelector('textarea').focus();
    edited.current = event.currentTarget.parentNode;
    setEdit({ key, field, found: shown });
  };
  const endEdit = isSaved => {
    setEdit(null);
    if (isSaved) onSaved();
  };
  const cell = (row, field, i) => {
    if (isLoginKey(row.key) && !folder)
      return html`<td key=${field}>
        ${i === 0 && html`<button class="link" onClick=${() => onOpen(row.key)}><span class="quiet">Show login data</span></button>`}
      </td>`;
    if (!applies(row, field)) return html`<td key=${field} />`;
    const value = fieldOf(row.value, field);
    if (edit?.key === row.key && edit.field === field)
      return html`<td key=${field} class="editing">
        <${FieldEditor} id=${id} name=${row.key} field=${field} value=${value} isEdited=${isEdited} onClose=${endEdit} />
      </td>`;
    return html`<td key=${field} class=${isNumber[i] && onSort ? 'num' : ''}>
      <button class="link" tabindex="-1" title=${can('write') ? 'Edit' : 'Show'}
        onClick=${event => startEdit(event, row.key, field)}>${textOf(value)}</button>
    </td>`;
  };
  const head = (field, i) =>
    html`<${Head} key=${field} title=${field ? titleOf(field) : 'key'} isNumber=${isNumber[i]} order=${sort === field ? order : null}
      onSort=${order => onSort(field, order)} />`;
  // An empty last column fills the remaining width.
  return html`<table ref=${table} class="list values" onKeyDown=${moveFocus}>
    ${onSort && html`<thead><tr>${head()}${fields.map(head)}${expiring && html`<th>expires</th>`}<td class="fill" /></tr></thead>`}
    <tbody>
      ${rows.map(
        row => html`<tr key=${row.key} class="${open === row.key ? 'open' : ''} ${flash(shown, row.key)}">
          <th scope="row"><button class="link" onClick=${() => onOpen(row.key)}>${row.key.slice(folder.length) || row.key}</button></th>
          ${fields.map((field, i) => cell(row, field, i))}
          ${expiring && html`<td>${row.expires_at && html`<${Expiry} at=${row.expires_at} prefix=${onSort ? '' : 'expires '} />`}</td>`}
          <td class="fill" />
        </tr>`,
      )}
    </tbody>
  </table>`;
}
