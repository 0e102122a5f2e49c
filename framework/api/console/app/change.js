// How a value became another one: the places that have changed, with what was there and what is.
import { html } from '../lib/preact.js';
import { differences } from './compare.js';
import { coloured, inLine } from './text.js';
import { bytes, count } from './words.js';
import { own } from './ui.js';

const isTable = v => typeof v === 'object' && v !== null && !Array.isArray(v);
const written = v => JSON.stringify(v);

// changesOf gives [place, before, after] of all that differs within two values. undefined stands for what is not there.
function changesOf(before, after, place = '') {
  if (written(before) === written(after)) return [];
  if (Array.isArray(before) && Array.isArray(after)) return inLists(before, after, place);
  if (!isTable(before) || !isTable(after)) return [[place, before, after]];
  const names = new Set([...Object.keys(before), ...Object.keys(after)]);
  return [...names].flatMap(name => changesOf(own(before, name), own(after, name), place ? `${place}.${name}` : name));
}

function inLists(before, after, place) {
  const at = i => `${place}[${i + 1}]`; // as Lua counts
  return differences(before.map(written), after.map(written)).flatMap(([a, toA, b, toB]) => {
    const old = before.slice(a, toA);
    const fresh = after.slice(b, toB);
    if (old.length === fresh.length) return old.flatMap((v, i) => changesOf(v, fresh[i], at(a + i)));
    return [...old.map((v, i) => [at(a + i), v, undefined]), ...fresh.map((v, i) => [at(b + i), undefined, v])];
  });
}

const longest = 300; // characters of a value that stands in a line

// Clipped shows a value in one line, or its beginning.
function Clipped({ value }) {
  const text = inLine(value);
  return text.length > longest ? html`${coloured(text.slice(0, longest))}… (${bytes(text.length)})` : coloured(text);
}

// InTexts marks the part of a text that has changed.
function InTexts({ before, after }) {
  const most = Math.min(before.length, after.length);
  let head = 0;
  while (head < most && before[head] === after[head]) head++;
  let tail = 0;
  while (tail < most - head && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const around = 24; // characters that say where it is
  const lead = (head > around ? '…' : '') + before.slice(Math.max(0, head - around), head);
  const rest = before.slice(before.length - tail, before.length - tail + around) + (tail > around ? '…' : '');
  const middle = text => text.slice(head, Math.min(text.length - tail, head + longest));
  return html`${lead}${middle(before) && html`<del>${middle(before)}</del>`}${middle(after) && html`<ins>${middle(after)}</ins>`}${rest}`;
}

// Difference says how one value became another.
export function Difference({ before, after }) {
  if (typeof before === 'string' && typeof after === 'string' && before.length + after.length > 40)
    return html`<${InTexts} before=${before} after=${after} />`;
  return html`${before !== undefined && html`<del><${Clipped} value=${before} /></del>`}
    ${before !== undefined && after !== undefined && html`<span class="to">→</span>`}
    ${after !== undefined && html`<ins><${Clipped} value=${after} /></ins>`}`;
}

// Differences lists the parts of a value that have changed.
export function Differences({ before, after, most = 12 }) {
  const all = changesOf(before, after);
  return html`<ul>
    ${all.slice(0, most).map(([place, a, b]) => html`<li key=${place}><b>${place}</b> <${Difference} before=${a} after=${b} /></li>`)}
    ${all.length > most && html`<li class="quiet">and ${count(all.length - most, 'other place')}</li>`}
  </ul>`;
}
