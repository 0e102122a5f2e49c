// The bar above the state table: the query's conditions, and the CSV export.
import { html, useLayoutEffect, useRef, useState } from '../lib/preact.js';
import { ApiError, object } from './api.js';
import { setParams } from './route.js';
import { toast } from './ui.js';
import { asJSON, titleOf } from './table.js';

const operators = ['=', '!=', '<', '<=', '>', '>=', 'in', 'contains', 'is', 'is not'];
const testsForNull = operator => operator.startsWith('is');
const labelOf = operator => (testsForNull(operator) ? `${operator} null` : operator.replace('contains', 'contains item'));

// conditionsOf parses the where parameter. An invalid value becomes one condition, so that the user can remove it.
function conditionsOf(where = '[]') {
  try {
    const list = JSON.parse(where);
    return list.every(Array.isArray) ? list : [list];
  } catch {
    return [[where]];
  }
}

const setConditions = list => setParams({ where: list.length ? JSON.stringify(list) : null, offset: null }, {});

const describe = ([field, operator, value]) => [titleOf(String(field)), operator, JSON.stringify(value)].join(' ');

function NewCondition({ fields, onAdd, onClose }) {
  const form = useRef();
  const [operator, setOperator] = useState(operators[0]);
  useLayoutEffect(() => form.current.elements.field.focus(), []);
  const submit = event => {
    event.preventDefault();
    const { field, value } = form.current.elements;
    const text = testsForNull(operator) ? 'null' : value.value.trim();
    const isID = /^-?\d+$/.test(text) && Math.abs(text) > 2 ** 53 - 1; // the station stores such an integer as a string
    onAdd([field.value, operator, isID ? text : JSON.parse(asJSON(text))]);
  };
  return html`<form ref=${form} class="bar" onSubmit=${submit} onKeyDown=${event => event.key === 'Escape' && onClose()}>
    <select name="field" aria-label="Field">${fields.map(f => html`<option key=${f} value=${f}>${titleOf(f)}</option>`)}</select>
    <select name="operator" aria-label="Operator" onChange=${event => setOperator(event.target.value)}>
      ${operators.map(name => html`<option value=${name}>${labelOf(name)}</option>`)}
    </select>
    <input name="value" class="grow" aria-label="Compare with" placeholder='open, 12, "12" or ["a", "b"]' required
      disabled=${testsForNull(operator)} autocomplete="off" autocapitalize="none" spellcheck="false" />
    <button class="main">Apply</button>
  </form>`;
}

// download saves a CSV file, and reports the fraction that has arrived. The request fails if the file is incomplete.
async function download(url, name, signal, onProgress) {
  const response = await fetch(url, { signal });
  if (!response.ok) throw new ApiError(response.status, await response.json());
  const reader = response.body.getReader();
  const chunks = [];
  let received = 0;
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    chunks.push(read.value);
    received += read.value.length;
    onProgress(received / response.headers.get('Content-Length'));
  }
  const href = URL.createObjectURL(new Blob(chunks, { type: 'text/csv' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60e3); // the browser reads the blob asynchronously
}

function Export({ id, query }) {
  const [running, setRunning] = useState(null); // { controller, done }
  const start = async () => {
    const controller = new AbortController();
    const name = `${[id, ...(query.prefix?.match(/[\p{L}\d]+/gu) || [])].join('-')}.csv`;
    setRunning({ controller });
    try {
      await download(object(id, '/state/csv', query), name, controller.signal, done => setRunning({ controller, done }));
      toast(`Exported ${name}.`);
    } catch (error) {
      if (!controller.signal.aborted) toast(`Could not export ${name}: ${error.message}`, { isError: true });
    }
    setRunning(null);
  };
  return html`${running && html`<progress aria-label="Export" value=${running.done} />`}
    <button onClick=${running ? () => running.controller.abort() : start}>${running ? 'Cancel export' : 'Export CSV'}</button>`;
}

// QueryBar edits the conditions of query. found is the result that the table shows.
export function QueryBar({ id, query, found }) {
  const [adding, setAdding] = useState(false);
  const toggle = useRef();
  const fields = useRef([]); // kept while no rows match
  if (found.fields?.length) fields.current = found.fields;
  const conditions = conditionsOf(query.where);
  const close = () => {
    setAdding(false);
    toggle.current.focus();
  };
  const change = list => {
    setConditions(list);
    close();
  };
  return html`<div class="bar">
      <button ref=${toggle} aria-expanded=${adding} onClick=${() => setAdding(!adding && fields.current.length > 0)}>Add filter</button>
      ${conditions.map(
        condition => html`<button class="field" aria-label="Remove filter ${describe(condition)}"
          onClick=${() => change(conditions.filter(other => other !== condition))}><span>${describe(condition)}</span>×</button>`,
      )}
      <span class="grow" />
      <${Export} id=${id} query=${{ ...query, order: query.order || found.order, offset: null }} />
    </div>
    ${adding && html`<${NewCondition} fields=${fields.current} onAdd=${added => change([...conditions, added])} onClose=${close} />`}`;
}
