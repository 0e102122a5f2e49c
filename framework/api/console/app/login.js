// The login page. It also serves a login that may not read anything.
import { html, render, useLayoutEffect, useState } from '../lib/preact.js';
import { send } from './api.js';
import { can, logOut, me } from './session.js';
import { hasUnsavedEdits, loadLocal, saveLocal, storageOwner } from './storage.js';

const home = '/console/';
const loginPage = '/console/login';

// The page to open after the login. It is stored instead of being part of the URL, because a login link opens in a new tab.
const returnKey = 'station.return';

// showLogin renders the page. code is a signal with the secret from a login link, or ''.
export function showLogin(code) {
  if (!me && ![home, loginPage].includes(location.pathname)) saveLocal(returnKey, location.pathname + location.search);
  history.replaceState(null, '', loginPage);
  document.title = 'Log in · Station';
  render(html`<${Login} code=${code} />`, document.body);
}

async function logIn(credential) {
  const { name } = await send('/api/login', 'POST', credential);
  const isSameUser = [null, name].includes(storageOwner());
  const page = isSameUser ? loadLocal(returnKey, home) : home;
  saveLocal(returnKey, null);
  location.replace(page);
}

function Login({ code }) {
  const [error, setError] = useState(null);
  const [isBusy, setBusy] = useState(false);
  useLayoutEffect(() => {
    if (code.value) setError(null);
  }, [code.value]);
  const attempt = async action => {
    if (isBusy) return;
    setBusy(true);
    setError(null);
    try {
      await action();
    } catch (error) {
      if (error.code === 'invalid_link') code.value = '';
      setError(error);
      setBusy(false);
    }
  };
  // A link needs a click, because some email scanners run a page's scripts.
  const submit = event => {
    event.preventDefault();
    const credential = code.value ? { code: code.value } : { token: event.target.elements.token.value.trim() };
    attempt(() => logIn(credential));
  };
  return html`<main class="login">
    <img src="/console/-/icon.svg" alt="" width="32" height="32" />
    <h1>Log in to ${location.hostname}</h1>
    <${Status} onLogOut=${() => attempt(logOut)} />
    ${error && html`<p class="failure" role="alert">${error.message}</p>`}
    <form onSubmit=${submit}>
      ${
        code.value
          ? html`<p>Your login link works once. Use it in the browser where you want to stay logged in.</p>`
          : html`<${TokenField} />`
      }
      <button class="main" aria-disabled=${isBusy}>Log in</button>
    </form>
    ${!code.value && html`<p class="quiet">No token? Ask the station's administrator for a login link.</p>`}
  </main>`;
}

const TokenField = () =>
  html`<label class="field">
    Token
    <input name="token" type="password" required placeholder="station_…" autocomplete="current-password" />
  </label>`;

// Status describes the current login, or the one that has ended.
function Status({ onLogOut }) {
  const owner = storageOwner();
  if (!owner && !me) return null;
  return html`<div class="status" role="status">
    <p>${me ? html`You are logged in as <b>${me.name}</b>.` : html`Your login as <b>${owner}</b> has ended.`}</p>
    ${me && !can('read') && html`<p>This token can only call objects. The console needs a token that can read.</p>`}
    ${hasUnsavedEdits() && html`<p>Your unsaved changes are kept if you log in as ${owner} again. Any other login deletes them.</p>`}
    <p class="row">
      ${me && can('read') && html`<a class="button" href=${home}>Open the console</a>`}
      <button onClick=${onLogOut}>${hasUnsavedEdits() ? 'Discard changes and log out' : me ? 'Log out' : 'Forget this login'}</button>
    </p>
  </div>`;
}
