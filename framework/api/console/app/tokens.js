// The Tokens page: list, create and revoke tokens, and create login links.
import { html, useRef, useState } from '../lib/preact.js';
import { apiFetch, send } from './api.js';
import { isLocal, me } from './session.js';
import { Time, ahead, clock } from './format.js';
import { Dialog, Empty, Failure, Icon, Loading, closeDialog, confirmAction, toast, useLoad } from './ui.js';

const rights = {
  call: 'Call objects, including private ones',
  read: 'See scripts, data, logs and stats',
  write: 'Read, and change data and jobs',
  deploy: 'Call, write, and change scripts',
  admin: 'Everything, including tokens and the cluster',
};
const lifetimes = { 1: '1 day', 30: '30 days', 90: '90 days', 365: '1 year' }; // by days

const urlOf = name => '/api/tokens/' + encodeURIComponent(name);

// A link is useless without a host name, or for a token that cannot use the console.
const canLogIn = token => !!me.domain && !token.expired && token.can.some(right => right !== 'call');

export function Tokens() {
  const [tokens, error, reload] = useLoad(() => apiFetch('/api/tokens').then(response => response.tokens), []);
  const [isCreating, setCreating] = useState(false);
  const [secret, setSecret] = useState(null); // the props of Secret
  const button = useRef();
  const onCreated = token => {
    reload();
    setCreating(false);
    setSecret({
      title: `Token ${token.name}`,
      text: 'Copy the secret now. The station stores only its hash, and cannot show it again.',
      label: 'Secret',
      value: token.secret,
    });
  };
  const link = async name => {
    try {
      const { url, expires_at } = await send(urlOf(name) + '/link', 'POST');
      const text = `This link works once, until ${clock(expires_at).slice(0, 5)}. Anyone who has it can log in as ${name}.`;
      setSecret({ title: `Login link for ${name}`, text, label: 'Link', value: url });
    } catch (error) {
      toast(error.message, { isError: true });
    }
  };
  const revoke = async name => {
    const own = !isLocal() && name === me.name ? ' You are logged in with this token, so you will be logged out.' : '';
    const text = `Programs that use this token will stop working, and its logins will end. This cannot be undone.${own}`;
    if (!(await confirmAction(`Revoke ${name}?`, text, 'Revoke token'))) return;
    try {
      await apiFetch(urlOf(name), { method: 'DELETE' });
      toast(`Revoked ${name}.`);
      button.current?.focus(); // the focused row is about to be removed
    } catch (error) {
      toast(error.message, { isError: true });
    }
    reload();
  };
  return html`<div class="page tokens">
    <header class="row">
      <h1 class="grow">Tokens</h1>
      <button ref=${button} onClick=${() => setCreating(true)}><${Icon} is="plus" />New token</button>
    </header>
    ${!me.domain && html`<p class="quiet">To log in from other machines, set <code>domain</code> in the station's settings.</p>`}
    ${error && html`<${Failure} error=${error} reload=${reload} />`}
    ${tokens ? html`<${List} tokens=${tokens} link=${link} revoke=${revoke} />` : !error && html`<${Loading} />`}
    ${isCreating && html`<${Create} onCreated=${onCreated} onClose=${() => setCreating(false)} />`}
    ${secret && html`<${Secret} ...${secret} onClose=${() => setSecret(null)} />`}
  </div>`;
}

function List({ tokens, link, revoke }) {
  if (!tokens.length)
    return html`<${Empty} title="This station has no tokens yet"><p>A token gives a person or program access from elsewhere.</p><//>`;
  const row = token => {
    const { name, only, expired, expires_at: end } = token;
    return html`<tr key=${name}>
      <th scope="row">${name}${!isLocal() && name === me.name && html` <small>you</small>`}</th>
      <td>${token.can.join(', ')}</td>
      <td>${only ? html`<code>${only}</code>` : 'all objects'}</td>
      <td class="wide"><${Time} t=${token.created_at} /></td>
      <td class=${expired ? 'warn' : ''} title=${end && new Date(end).toLocaleString()}>
        ${expired ? 'expired' : end ? `expires ${ahead(end)}` : 'never expires'}
      </td>
      <td class="act">
        <div class="row end">
          ${canLogIn(token) && html`<button aria-label="Login link for ${name}" onClick=${() => link(name)}>Login link</button>`}
          <button class="danger" aria-label="Revoke ${name}" onClick=${() => revoke(name)}>Revoke</button>
        </div>
      </td>
    </tr>`;
  };
  return html`<table class="list">
    <thead>
      <tr>
        <th>Name</th><th>Rights</th><th>Objects</th><th class="wide">Created</th><th>Lifetime</th>
        <th><span class="hidden">Actions</span></th>
      </tr>
    </thead>
    <tbody>${tokens.map(row)}</tbody>
  </table>`;
}

function Create({ onCreated, onClose }) {
  const [can, setCan] = useState([]);
  const [error, setError] = useState(null);
  const isSending = useRef(false);
  const toggle = right => setCan(Object.keys(rights).filter(other => can.includes(other) !== (other === right)));
  const submit = async event => {
    event.preventDefault();
    if (isSending.current) return;
    isSending.current = true;
    const { name, only = '', days } = Object.fromEntries(new FormData(event.target));
    const request = { name: name.trim(), can, only: only.replace(/\s*,\s*/g, ',').trim(), expires_in_seconds: days * 86400 };
    try {
      const token = await send('/api/tokens', 'POST', request);
      closeDialog(event);
      onCreated(token);
    } catch (error) {
      setError(error);
    }
    isSending.current = false;
  };
  const choice = ([right, meaning]) =>
    html`<label>
      <input type="checkbox" aria-label=${right} aria-describedby="right-${right}" checked=${can.includes(right)}
        onChange=${() => toggle(right)} />
      <b>${right}</b><small id="right-${right}">${meaning}</small>
    </label>`;
  return html`<${Dialog} title="New token" onClose=${onClose}>
    <form onSubmit=${submit}>
      <label class="field">
        Name
        <input name="name" required maxlength="64" placeholder="ada or ci" autocomplete="off" autocapitalize="none" spellcheck="false" />
      </label>
      <fieldset><legend>Rights</legend>${Object.entries(rights).map(choice)}</fieldset>
      <label class="field">
        Limit to objects
        <input name="only" disabled=${can.includes('admin')} placeholder="All objects, or patterns such as shop*"
          autocomplete="off" autocapitalize="none" spellcheck="false" />
      </label>
      ${can.includes('deploy') && html`<p class="warn">A token that can deploy reaches all data, even if you limit it to some objects.</p>`}
      <label class="field">
        Expires
        <select name="days">
          <option value="0">Never</option>
          ${Object.entries(lifetimes).map(([days, text]) => html`<option value=${days}>In ${text}</option>`)}
        </select>
      </label>
      ${error && html`<p class="err" role="alert">${error.message}</p>`}
      <div class="row end">
        <button type="button" onClick=${closeDialog}>Cancel</button>
        <button class="main">Create token</button>
      </div>
    </form>
  <//>`;
}

// Secret shows a value that cannot be retrieved again.
function Secret({ title, text, label, value, onClose }) {
  const [status, setStatus] = useState('');
  const copy = () =>
    navigator.clipboard.writeText(value).then(
      () => setStatus('Copied.'),
      () => setStatus('Could not copy. Select the text instead.'),
    );
  return html`<${Dialog} title=${title} onClose=${onClose}>
    <p>${text}</p>
    <textarea readonly rows="2" aria-label=${label} value=${value} onFocus=${event => event.target.select()} />
    <div class="row end">
      <small class="grow" role="status">${status}</small>
      <button onClick=${closeDialog}>Done</button>
      <button class="main" onClick=${copy}>Copy</button>
    </div>
  <//>`;
}
