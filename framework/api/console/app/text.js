// Texts and values as people read them: JSON in colours, and long ones in parts.
import { html, useMemo, useState } from '../lib/preact.js';
import { bytes } from './words.js';

const token = /("(?:[^"\\]|\\.)*")(\s*:)?|(-?\d[\d.eE+-]*)|(true|false|null)/g;

// coloured gives a text of JSON with its parts in colours.
export function coloured(text) {
  const out = [];
  let last = 0;
  for (const match of text.matchAll(token)) {
    const [all, string, colon, number] = match;
    const kind = colon ? 'k' : string ? 's' : number ? 'n' : 'a';
    out.push(text.slice(last, match.index), html`<span class=${kind}>${string || all}</span>`, colon || '');
    last = match.index + all.length;
  }
  return [...out, text.slice(last)];
}

// firstLines gives the beginning of a text, and no very long line.
function firstLines(text, lines) {
  let end = -1;
  for (let i = 0; i < lines && end < text.length; i++) {
    end = text.indexOf('\n', end + 1);
    if (end < 0) end = text.length;
  }
  return text.slice(0, Math.min(end, lines * 50));
}

// Text shows the first lines of a text, and more on demand: a browser needs seconds for a megabyte.
export function Text({ text, json, lines = 24 }) {
  const [more, setMore] = useState(0);
  const shown = firstLines(text, lines + more);
  const left = text.length - shown.length;
  return html`<pre class=${json ? 'json' : ''}>${json ? coloured(shown) : shown}</pre>
    ${left > 0 && html`<button class="link further" onClick=${() => setMore(n => Math.min(8 * (lines + n), n + 2000))}>Show more, ${bytes(left)} are left</button>`}`;
}

export const Json = ({ value, lines }) => html`<${Text} json text=${JSON.stringify(value, null, 2)} lines=${lines} />`;

// parsed gives the value of a text, or undefined if it is no JSON.
export function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

// JsonText shows a text that should be JSON, and as it is if it is none.
export function JsonText({ text, lines }) {
  const value = useMemo(() => parsed(text), [text]);
  return value === undefined ? html`<${Text} text=${text} lines=${lines} />` : html`<${Json} value=${value} lines=${lines} />`;
}

// inLine writes a value in one line, with spaces where it may wrap.
export const inLine = value => JSON.stringify(value, null, 1)?.replace(/\n\s*/g, ' ');
