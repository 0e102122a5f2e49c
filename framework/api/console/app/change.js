// Shows a structural diff of two JSON values.
import { html } from '../lib/preact.js';
import { differences } from './compare.js';
import { highlight, inLine } from './text.js';
import { bytes, count, isLoginKey } from './format.js';
import { own } from './ui.js';

const isTable = v => typeof v === 'object' && v !== null && !Array.isArray(v);
const toJSON = v => JSON.stringify(v);

// changesOf returns [path, before, after] for each difference. A missing value is undefined.
function changesOf(before, after, place = '') {
  if (toJSON(before) === toJSON(after)) return [];
  if (Array.isArray(before) && Array.isArray(after)) return listChanges(before, after, place);
  if (!isTable(before) || !isTable(after)) return [[place, before, after]];
  const names = new Set([...Object.keys(before), ...Object.keys(after)]);
  return [...names].flatMap(name => changesOf(own(before, name), own(after, name), place ? `${place}.${name}` : name));
}

function listChanges(before, after, place) {
  const at = i => `${place}[${i + 1}]`; // Lua indexes start at 1
  return differences(before.map(toJSON), after.map(toJSON)).flatMap(([a, toA, b, toB]) => {
    const old = before.slice(a, toA);
    const fresh = after.slice(b, toB);
    if (old.length === fresh.length) return old.flatMap((v, i) => changesOf(v, fresh[i], at(a + i)));
    return [...old.map((v, i) => [at(a + i), v, undefined]), ...fresh.map((v, i) => [at(b + i), undefined, v])];
  });
}

const maxLength = 300; // characters shown per value

function Clipped({ value }) {
  const text = inLine(value);
  return text.length > maxLength ? html`${highlight(text.slice(0, maxLength))}… (${bytes(text.length)})` : highlight(text);
}

// StringDiff highlights the changed part of a string.
function StringDiff({ before, after }) {
  const max = Math.min(before.length, after.length);
  let head = 0;
  while (head < max && before[head] === after[head]) head++;
  let tail = 0;
  while (tail < max - head && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const around = 24; // characters of context
  const lead = (head > around ? '…' : '') + before.slice(Math.max(0, head - around), head);
  const rest = before.slice(before.length - tail, before.length - tail + around) + (tail > around ? '…' : '');
  const middle = text => text.slice(head, Math.min(text.length - tail, head + maxLength));
  return html`${lead}${middle(before) && html`<del>${middle(before)}</del>`}${middle(after) && html`<ins>${middle(after)}</ins>`}${rest}`;
}

export function Difference({ before, after }) {
  if (typeof before === 'string' && typeof after === 'string' && before.length + after.length > 40)
    return html`<${StringDiff} before=${before} after=${after} />`;
  return html`${before !== undefined && html`<del><${Clipped} value=${before} /></del>`}
    ${before !== undefined && after !== undefined && html`<span class="to">→</span>`}
    ${after !== undefined && html`<ins><${Clipped} value=${after} /></ins>`}`;
}

// Differences lists the changes to a value. name is its key, if login data should be collapsed.
export function Differences({ name = '', before, after, max = 12 }) {
  const all = changesOf(before, after);
  const list = html`<ul>
    ${all.slice(0, max).map(([place, a, b]) => html`<li key=${place}><b>${place}</b> <${Difference} before=${a} after=${b} /></li>`)}
    ${all.length > max && html`<li class="quiet">and ${count(all.length - max, 'more change')}</li>`}
  </ul>`;
  return isLoginKey(name) ? html`<details><summary class="quiet">Show login data</summary>${list}</details>` : list;
}
