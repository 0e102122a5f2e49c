// The Ctrl-K search dialog. It also prompts for the name of a new object.
import { html, signal, useEffect, useMemo, useRef, useState } from '../lib/preact.js';
import { go } from './route.js';
import { find, newObject } from './search.js';
import { Icon } from './ui.js';
import { Key } from './format.js';
import { can } from './session.js';

const open = signal(null); // null, 'all' or 'new'

export const openFind = how => {
  open.value = how === 'new' ? 'new' : 'all';
};

export const Find = () => open.value && html`<${Dialog} key=${open.value} isNew=${open.value === 'new'} />`;

const hints = {
  all: 'Search objects, pages and logs…',
  new: 'Name or path, such as cart, shop/cart or lib/money',
};

const Keys = () =>
  html`<ul class="keys" aria-label="Keyboard shortcuts">
    <li><${Key} k="S" /> Save script</li>
    <li><${Key} k="↵" /> Try a call or save a value</li>
    <li><${Key} k="F" /> Find in script</li>
    <li><kbd>Esc</kbd> Close</li>
  </ul>`;

function Dialog({ isNew }) {
  const box = useRef();
  const [text, setText] = useState('');
  const [at, setAt] = useState(0);
  const fresh = isNew && newObject(text);
  const rows = useMemo(() => (isNew ? [fresh].filter(row => row.to) : find(text)), [isNew, text]);
  useEffect(() => box.current.showModal(), []);
  useEffect(() => box.current.querySelector('[aria-selected=true]')?.scrollIntoView({ block: 'nearest' }), [at]);

  const close = () => {
    open.value = null;
  };
  const choose = row => {
    if (!row) return;
    box.current.close();
    go(row.to);
  };
  const write = event => {
    setText(event.target.value);
    setAt(0);
  };
  const press = event => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) setAt((at + step + rows.length) % (rows.length || 1));
    else if (event.key === 'Enter') choose(rows[at]);
    else return;
    event.preventDefault();
  };
  const option = (row, i) =>
    html`<li id=${'found' + i} role="option" aria-selected=${i === at} onPointerMove=${() => setAt(i)} onClick=${() => choose(row)}>
      <span>${row.text}</span><small class=${row.isError ? 'err' : ''}>${row.note}</small>
    </li>`;

  const name = isNew ? 'New object' : 'Search';
  return html`<dialog ref=${box} class="palette" aria-label=${name} onClose=${close}
    onClick=${e => e.target === box.current && box.current.close()}>
    <div class="prompt">
      <${Icon} is=${isNew ? 'plus' : 'find'} />
      <input autofocus value=${text} onInput=${write} onKeyDown=${press}
        placeholder=${hints[isNew ? 'new' : 'all']} aria-label=${isNew ? 'Name or path' : name}
        role="combobox" aria-expanded=${rows.length > 0} aria-controls="found" aria-activedescendant=${rows.length ? 'found' + at : null}
        autocapitalize="none" autocomplete="off" spellcheck="false" />
    </div>
    <ul id="found" role="listbox" aria-label="Results">${rows.map(option)}</ul>
    ${!isNew && !text && can('deploy') && html`<${Keys} />`}
    ${isNew && !rows.length && html`<p class="none" role="status">${text ? fresh.why : 'The object will be served at /objects/NAME.'}</p>`}
  </dialog>`;
}
