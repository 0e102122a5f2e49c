// The request form in the try panel.
import { html, useRef, useState } from '../lib/preact.js';
import { Editor } from './editor.js';
import { fieldsOf, firstOf, methodsOf, pathsOf } from './infer.js';
import { requestsOf } from './requests.js';
import { dictionary } from './ui.js';

const withBody = ['POST', 'PUT', 'PATCH'];
const types = {
  json: ['JSON', 'application/json'],
  form: ['Form', 'application/x-www-form-urlencoded'],
  text: ['Text', 'text/plain'],
};

export const empty = { method: '', path: '/', type: 'json', body: null, headers: '', visitor: false };

// withDefaults fills in a missing method or body from the object's source.
export function withDefaults(request, meta, source) {
  const method = request.method || firstOf(meta, source);
  const read = () => JSON.stringify(fieldsOf(source, method, request.path), null, 2);
  return { ...request, method, body: request.body ?? (request.type === 'json' ? read() : '') };
}

// ofCall converts a recorded call to an editable request. Redacted values appear as "…".
export function ofCall({ method, path, query, caller, body = '', body_type, form }) {
  const sent = form
    ? {
        type: 'form',
        body: Object.entries(form)
          .flatMap(([name, all]) => all.map(value => `${name}=${value}`))
          .join('\n'),
      }
    : { type: body_type?.includes('json') ? 'json' : 'text', body };
  return { ...empty, ...sent, method, path: query ? `${path}?${query}` : path, visitor: caller === 'visitor' };
}

// toAPI converts a request to the format of POST /api/try.
export function toAPI({ method, path, type, body, headers, visitor }) {
  const sent = { method, path, visitor, headers: dictionary() };
  if (withBody.includes(method)) {
    sent.body = type === 'form' ? formOf(body) : body;
    sent.headers['Content-Type'] = types[type][1];
  }
  for (const line of headers.split('\n')) {
    const [, name, value] = line.match(/^\s*([^:\s]+)\s*:\s*(.*)$/) || [];
    if (name) sent.headers[name] = value;
  }
  return sent;
}

// formOf encodes a form written as one name=value per line.
const formOf = text =>
  new URLSearchParams(
    text
      .split('\n')
      .filter(Boolean)
      .map(line => line.split(/=(.*)/, 2)),
  ).toString();

export function hasValidBody({ method, type, body }) {
  if (type !== 'json' || !withBody.includes(method)) return true;
  try {
    JSON.parse(body);
    return true;
  } catch {
    return false;
  }
}

function Body({ request, onChange, run }) {
  const write = body => onChange({ body });
  if (request.type === 'json') {
    return html`<div class="body">
      <${Editor} mode="json" label="Body" text=${request.body} onInput=${write} keys=${[{ key: 'Mod-Enter', run }]} />
    </div>`;
  }
  const hint = request.type === 'form' ? 'name=Ada\ncity=London' : '';
  return html`<div class="body">
    <textarea aria-label="Body" rows="4" spellcheck="false" placeholder=${hint}
      value=${request.body} onInput=${e => write(e.target.value)} />
  </div>`;
}

function Options({ request, onChange }) {
  return html`<div class="options">
    ${
      withBody.includes(request.method) &&
      html`<label>
        Body
        <select value=${request.type} onChange=${e => onChange({ type: e.target.value, body: null })}>
          ${Object.entries(types).map(([type, [title]]) => html`<option value=${type}>${title}</option>`)}
        </select>
      </label>`
    }
    <label>
      Headers
      <textarea rows="2" spellcheck="false" placeholder="Accept: text/html"
        value=${request.headers} onInput=${e => onChange({ headers: e.target.value })} />
    </label>
    <label class="row">
      <input type="checkbox" checked=${request.visitor} onChange=${e => onChange({ visitor: e.target.checked })} />
      Send as a visitor (no operator access)
    </label>
  </div>`;
}

function History({ id, onChoose }) {
  const list = requestsOf(id);
  if (!list.length)
    return html`<p class="options quiet">Requests that you try or send appear here. Credentials are not saved.</p>`;
  const choose = r => () => onChoose(r);
  return html`<ul class="earlier">
    ${list.map(
      (r, i) => html`<li key=${i}>
        <button class="plain" onClick=${choose(r)}>
          <b>${r.method}</b> ${r.path} <span>${r.body?.slice(0, 200).replace(/\s+/g, ' ')}</span>
        </button>
      </li>`,
    )}
  </ul>`;
}

// Props: children are the send buttons; end is the close button.
export function RequestForm({ id, request, meta, source, onChange, run, end, children }) {
  const [open, setOpen] = useState('');
  const { method, path, body, headers, visitor } = request;
  const methods = methodsOf(meta, source);
  const hint = !withBody.includes(method) && Object.keys(fieldsOf(source, method, path))[0];
  const toggle = (name, isSet) =>
    html`<button type="button" class="plain" aria-expanded=${open === name} onClick=${() => setOpen(open === name ? '' : name)}>
      ${name}${isSet && html`<i class="draft" title="Options are set" />`}
    </button>`;
  const bodies = useRef({}); // by method, so that switching methods keeps the body
  const setMethod = next => {
    bodies.current[method] = body;
    onChange({ method: next, body: bodies.current[next] ?? null });
  };
  const choose = earlier => {
    onChange(earlier);
    setOpen('');
  };
  return html`<div class="request">
      <select aria-label="Method" value=${method} onChange=${e => setMethod(e.target.value)}>
        ${(methods.length ? methods : ['GET']).map(m => html`<option key=${m}>${m}</option>`)}
      </select>
      <input
        aria-label="Path"
        list="paths"
        spellcheck="false"
        autocapitalize="none"
        autocomplete="off"
        placeholder=${hint ? `/?${hint}=…` : '/'}
        value=${path === '/' ? '' : path}
        onInput=${e => onChange({ path: e.target.value || '/' })}
        onKeyDown=${e => e.key === 'Enter' && !e.ctrlKey && !e.metaKey && run()}
      />
      <datalist id="paths">${pathsOf(meta, source, method).map(p => html`<option key=${p} value=${p} />`)}</datalist>
      ${end}
    </div>
    ${withBody.includes(method) && html`<${Body} key=${request.type} request=${request} onChange=${onChange} run=${run} />`}
    <div class="send">${children}<span class="grow" />${toggle('History')}${toggle('Options', headers || visitor)}</div>
    ${open === 'Options' && html`<${Options} request=${request} onChange=${onChange} />`}
    ${open === 'History' && html`<${History} id=${id} onChoose=${choose} />`}`;
}
