// Shows text and highlighted JSON, truncating long values.
import { html, useMemo, useState } from '../lib/preact.js';
import { bytes } from './format.js';

const token = /("(?:[^"\\]|\\.)*")(\s*:)?|(-?\d[\d.eE+-]*)|(true|false|null)/g;

export function highlight(text) {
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

// firstLines truncates text by line count and by length.
function firstLines(text, lines) {
  let end = -1;
  for (let i = 0; i < lines && end < text.length; i++) {
    end = text.indexOf('\n', end + 1);
    if (end < 0) end = text.length;
  }
  return text.slice(0, Math.min(end, lines * 50));
}

// Text reveals long text in steps, because rendering a megabyte takes seconds.
export function Text({ text, json, lines = 24 }) {
  const [more, setMore] = useState(0);
  const shown = firstLines(text, lines + more);
  const left = text.length - shown.length;
  return html`<pre class=${json ? 'json' : ''}>${json ? highlight(shown) : shown}</pre>
    ${
      left > 0 &&
      html`<button class="link further"
      onClick=${() => setMore(n => Math.min(8 * (lines + n), n + 2000))}>Show more (${bytes(left)} remaining)</button>`
    }`;
}

export const Json = ({ value, lines }) => html`<${Text} json text=${JSON.stringify(value, null, 2)} lines=${lines} />`;

// parsed returns undefined for invalid JSON.
export function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

// JsonText formats JSON, and shows anything else unchanged.
export function JsonText({ text, lines }) {
  const value = useMemo(() => parsed(text), [text]);
  return value === undefined ? html`<${Text} text=${text} lines=${lines} />` : html`<${Json} value=${value} lines=${lines} />`;
}

// inLine formats a value on one line, with spaces to allow wrapping.
export const inLine = value => JSON.stringify(value, null, 1)?.replace(/\n\s*/g, ' ');
