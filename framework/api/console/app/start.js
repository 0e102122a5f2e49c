// The entry point. It finds out who is logged in, and then loads either the login page or the console.
import { html, render } from '../lib/preact.js';
import { can, identify, isLocal, me } from './session.js';
import { loadLocal } from './storage.js';

const isLoginPage = location.pathname === '/console/login';

// Remove a login link's code from the address bar and the tab's history before anything else happens.
const code = isLoginPage ? location.hash.slice(1) : '';
if (code) history.replaceState(null, '', location.pathname);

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
