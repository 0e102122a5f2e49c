// The entry point. It finds out who is logged in, and then loads either the login page or the console.
import { html, render, signal } from '../lib/preact.js';
import { can, identify, isLocal, me } from './session.js';
import { loadLocal } from './storage.js';

const loginPage = '/console/login';
const isLoginPage = location.pathname === loginPage;
const code = signal('');

// takeCode keeps a login link's code, and removes it from the address bar and the tab's history.
function takeCode(url) {
  if (url.pathname !== loginPage || !url.hash) return;
  code.value = url.hash.slice(1);
  history.replaceState(null, '', loginPage);
}

takeCode(location);
// Opening a link in a tab that is at the login page changes only the fragment, which may be gone again when the event arrives.
addEventListener('hashchange', event => takeCode(new URL(event.newURL)));

document.documentElement.dataset.theme = loadLocal('station.theme', 'system');

async function start() {
  document.body.replaceChildren();
  try {
    await identify();
  } catch (error) {
    const failure = html`<main class="login">
      <h1>Cannot open the console</h1>
      <p role="alert">${error.message}</p>
      <button onClick=${() => (render(null, document.body), start())}>Try again</button>
    </main>`;
    return render(failure, document.body);
  }
  if (me && isLocal() && isLoginPage) return location.replace('/console/');
  if (me && can('read') && !isLoginPage) return import('./main.js');
  (await import('./login.js')).showLogin(code);
}

start();
