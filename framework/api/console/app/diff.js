// Shows what changed between two texts, line by line. Within a changed line the changed words are marked.
import { html, useMemo, useState } from '../lib/preact.js';
import { differences, linesOf } from './compare.js';
import { count } from './words.js';
import { own } from './ui.js';

const around = 3; // equal lines that are shown beside a change
const leastHidden = 6; // equal lines: fewer are shown
const step = 300; // lines that are drawn at once; a button draws more

// rowsOf gives all lines of both texts: { kind, a, b, text, other }. a and b are their numbers, and other is the line that took the place
// of a removed one, or the other way round.
function rowsOf(from, to) {
  const [a, b] = [linesOf(from), linesOf(to)];
  const rows = [];
  let [x, y] = [0, 0];
  for (const [fromA, toA, fromB, toB] of [...differences(a, b), [a.length, a.length, b.length, b.length]]) {
    while (x < fromA) rows.push({ kind: 'same', text: a[x], a: ++x, b: ++y });
    const pairs = Math.min(toA - fromA, toB - fromB);
    for (; x < toA; x++)
      rows.push({ kind: 'minus', text: a[x], a: x + 1, other: x - fromA < pairs ? b[fromB + x - fromA] : undefined });
    for (; y < toB; y++)
      rows.push({ kind: 'plus', text: b[y], b: y + 1, other: y - fromB < pairs ? a[fromA + y - fromB] : undefined });
  }
  return rows;
}

// folded gives the rows in groups: those that are shown, and long equal parts between them, as { hidden: rows }.
function folded(rows, open) {
  const isNear = new Uint8Array(rows.length);
  rows.forEach(({ kind }, i) => kind !== 'same' && isNear.fill(1, Math.max(0, i - around), i + around + 1));
  const out = [];
  for (let i = 0; i < rows.length; i++) {
    let end = i;
    while (end < rows.length && !isNear[end]) end++;
    if (end - i < leastHidden || open.has(i)) out.push(...rows.slice(i, end + 1));
    else out.push({ hidden: end - i, at: i }, ...rows.slice(end, end + 1));
    i = end;
  }
  return out;
}

const wordsOf = text => text.match(/\w+|\s+|[^\w\s]/g) || [];

// changedWords gives the pieces of a line: [text, whether it is not in the other one].
function changedWords(text, other) {
  if (other === undefined) return [[text, false]];
  const words = wordsOf(text);
  const parts = differences(words, wordsOf(other));
  const pieces = [];
  let at = 0;
  for (const [from, to] of [...parts, [words.length, words.length]]) {
    pieces.push([words.slice(at, from).join(''), false], [words.slice(from, to).join(''), true]);
    at = to;
  }
  const same = pieces.filter(([, isNew]) => !isNew).map(([piece]) => piece.trim());
  const isOther = same.join('').length * 3 < text.trim().length; // then marks help nobody
  return isOther ? [[text, false]] : pieces.filter(([piece]) => piece);
}

const signs = { same: ' ', minus: '−', plus: '+' };

function Row({ row }) {
  const { kind, a, b, text, other } = row;
  const Word = kind === 'plus' ? 'ins' : 'del';
  const pieces = kind === 'same' ? [[text, false]] : changedWords(text, other);
  return html`<tr class=${kind}>
    <td>${a}</td>
    <td>${b}</td>
    <td>${signs[kind]}</td>
    <td>${pieces.map(([piece, isNew]) => (isNew ? html`<${Word}>${piece}<//>` : piece))}</td>
  </tr>`;
}

// Diff shows the change of one text, which has a name if there are several.
export function Diff({ from, to, name }) {
  const rows = useMemo(() => rowsOf(from, to), [from, to]);
  const [open, setOpen] = useState(new Set());
  const [most, setMost] = useState(step);
  const shown = useMemo(() => folded(rows, open), [rows, open]);
  const [plus, minus] = ['plus', 'minus'].map(kind => rows.filter(r => r.kind === kind).length);
  if (from === to) return html`<p class="quiet pad">The texts are the same.</p>`;
  if (!plus && !minus) return html`<p class="quiet pad">Only the end of the last line differs.</p>`;
  const unfold = at => setOpen(new Set([...open, at]));
  return html`<div class="diff">
    <p>${name && html`<b class="file">${name}</b>`}<b class="ok">+${plus}</b> <b class="err">−${minus}</b></p>
    <table><tbody>
      ${shown
        .slice(0, most)
        .map(row =>
          row.hidden
            ? html`<tr class="gap"><td colspan="4"><button class="link" onClick=${() => unfold(row.at)}>${count(row.hidden, 'equal line')}</button></td></tr>`
            : html`<${Row} row=${row} />`,
        )}
    </tbody></table>
    ${shown.length > most && html`<p><button onClick=${() => setMost(most + step)}>Show ${count(Math.min(step, shown.length - most), 'more line')}</button></p>`}
  </div>`;
}

// Changes shows what changed between two sources: the script, and the files that it embeds. Each has text and files.
export function Changes({ path, from, to }) {
  const folder = path.replace(/\.lua$/, '/');
  const names = [...new Set([...Object.keys(from.files), ...Object.keys(to.files)])].filter(
    name => own(from.files, name) !== own(to.files, name),
  );
  const textOf = (source, name) => own(source.files, name) || '';
  const isAlone = !names.length;
  return html`
    ${(isAlone || from.text !== to.text) && html`<${Diff} from=${from.text} to=${to.text} name=${!isAlone && path} />`}
    ${names.map(name => html`<${Diff} key=${name} from=${textOf(from, name)} to=${textOf(to, name)} name=${folder + name} />`)}
  `;
}
