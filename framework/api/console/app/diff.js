// Shows a line diff, with changed words highlighted.
import { html, useMemo, useState } from '../lib/preact.js';
import { differences, linesOf } from './compare.js';
import { count } from './format.js';
import { own } from './ui.js';

const around = 3; // context lines
const minHidden = 6; // shorter unchanged runs are not collapsed
const step = 300; // lines rendered at a time

// rowsOf returns { kind, a, b, text, other } for each line. a and b are the old and new line numbers, and other is the
// counterpart of a changed line.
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

// folded replaces each long run of unchanged rows with { hidden: count, at }.
function folded(rows, open) {
  const isNear = new Uint8Array(rows.length);
  rows.forEach(({ kind }, i) => kind !== 'same' && isNear.fill(1, Math.max(0, i - around), i + around + 1));
  const out = [];
  for (let i = 0; i < rows.length; i++) {
    let end = i;
    while (end < rows.length && !isNear[end]) end++;
    if (end - i < minHidden || open.has(i)) out.push(...rows.slice(i, end + 1));
    else out.push({ hidden: end - i, at: i }, ...rows.slice(end, end + 1));
    i = end;
  }
  return out;
}

const wordsOf = text => text.match(/\w+|\s+|[^\w\s]/g) || [];

// changedWords splits a line into [text, isChanged] pieces.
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
  const isOther = same.join('').length * 3 < text.trim().length; // too different to diff by word
  return isOther ? [[text, false]] : pieces.filter(([piece]) => piece);
}

const signs = { same: ' ', minus: '−', plus: '+' };

function Row({ row }) {
  const { kind, a, b, text, other } = row;
  if (kind === 'gap') return html`<tr class="gap"><td colspan="4">⋯</td></tr>`;
  const Word = kind === 'plus' ? 'ins' : 'del';
  const pieces = kind === 'same' ? [[text, false]] : changedWords(text, other);
  return html`<tr class=${kind}>
    <td>${a}</td>
    <td>${b}</td>
    <td>${signs[kind]}</td>
    <td>${pieces.map(([piece, isNew]) => (isNew ? html`<${Word}>${piece}<//>` : piece))}</td>
  </tr>`;
}

function Diff({ from, to, name }) {
  const rows = useMemo(() => rowsOf(from, to), [from, to]);
  return from === to ? html`<p class="quiet pad">No differences.</p>` : html`<${Rows} rows=${rows} name=${name} />`;
}

function Rows({ rows, name }) {
  const [open, setOpen] = useState(new Set());
  const [max, setMax] = useState(step);
  const shown = useMemo(() => folded(rows, open), [rows, open]);
  const [plus, minus] = ['plus', 'minus'].map(kind => rows.filter(r => r.kind === kind).length);
  if (!plus && !minus) return html`<p class="quiet pad">${name && `${name}: `}Only the final newline differs.</p>`;
  const unfold = at => setOpen(new Set([...open, at]));
  return html`<div class="diff">
    <p>${name && html`<b class="file">${name}</b>`}<b class="ok">+${plus}</b> <b class="err">−${minus}</b></p>
    <table><tbody>
      ${shown.slice(0, max).map(row =>
        row.hidden
          ? html`<tr class="gap"><td colspan="4">
                <button class="link" onClick=${() => unfold(row.at)}>${count(row.hidden, 'unchanged line')}</button>
              </td></tr>`
          : html`<${Row} row=${row} />`,
      )}
    </tbody></table>
    ${
      shown.length > max &&
      html`<p>
      <button onClick=${() => setMax(max + step)}>Show ${count(Math.min(step, shown.length - max), 'more line')}</button>
    </p>`
    }
  </div>`;
}

// Changes compares two versions of a script and its embedded files. from and to are { text, files }.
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

// filesOf parses a unified diff into { name, rows } for each file, and { note } for each sentence between the files.
function filesOf(patch) {
  const lines = linesOf(patch);
  const files = [];
  for (let i = 0; i < lines.length; i++) {
    if (lines[i].startsWith('+++ ')) {
      const header = lines[i] === '+++ /dev/null' ? lines[i - 1] : lines[i];
      files.push({ name: header.slice(4).split('\t')[0], rows: [] });
    } else if (/^\w/.test(lines[i])) files.push({ note: lines[i] });
    const [, startA, lengthA = 1, startB, lengthB = 1] = /^@@ -(\d+)(?:,(\d+))? \+(\d+)(?:,(\d+))? @@/.exec(lines[i]) || [];
    if (!startA) continue;
    const [a, b] = [[], []];
    // A hunk ends after its stated lengths, because its lines can look like headers.
    while ((a.length < lengthA || b.length < lengthB) && ++i < lines.length) {
      const [sign, text] = [lines[i][0], lines[i].slice(1) + '\n'];
      if (sign === ' ' || sign === '-') a.push(text);
      if (sign === ' ' || sign === '+') b.push(text);
    }
    const { rows } = files.at(-1);
    if (rows.length) rows.push({ kind: 'gap' });
    for (const row of rowsOf(a.join(''), b.join('')))
      rows.push({ ...row, a: row.a && row.a + (startA - 1), b: row.b && row.b + (startB - 1) });
  }
  return files;
}

const filesPerStep = 20;

// Patch shows a unified diff.
export function Patch({ text }) {
  const files = useMemo(() => filesOf(text), [text]);
  const [max, setMax] = useState(filesPerStep);
  const show = file => (file.note ? html`<p class="quiet pad">${file.note}</p>` : html`<${Rows} ...${file} />`);
  return html`${files.slice(0, max).map(show)}
    ${files.length > max && html`<p class="pad"><button onClick=${() => setMax(max + filesPerStep)}>Show more files</button></p>`}`;
}
