// The account page: the login and its rights. On a phone, it also links to the pages that do not fit in the navigation bar.
import { html } from '../lib/preact.js';
import { pages } from './route.js';
import { isLocal, logOut, me } from './session.js';
import { hasUnsavedEdits } from './storage.js';
import { Icon, confirmAction, toast } from './ui.js';

export async function confirmLogOut() {
  const text = 'You have unsaved changes. Logging out deletes them from this browser.';
  if (hasUnsavedEdits() && !(await confirmAction('Log out?', text, 'Discard changes and log out'))) return;
  await logOut().catch(error => toast(error.message, { isError: true }));
}

const Login = () =>
  html`<h1>Logged in as ${me.name}</h1>
    <dl class="facts">
      <dt>Rights</dt><dd>${me.rights.join(', ')}</dd>
      <dt>Objects</dt><dd>${me.only || 'all'}</dd>
      <dt>Token expires</dt><dd>${me.expires_at ? new Date(me.expires_at).toLocaleString() : 'never'}</dd>
    </dl>
    <p><button onClick=${confirmLogOut}>Log out</button></p>`;

const Local = () =>
  html`<h1>Local operator</h1><p class="quiet">On the station's own machine, you have all rights without a login.</p>`;

export const Account = () =>
  html`<div class="page account">
    <${isLocal() ? Local : Login} />
    <nav aria-label="More pages">
      ${pages.filter(page => page.isExtra).map(({ name, title, to }) => html`<a href=${to}><${Icon} is=${name} />${title}</a>`)}
      <a href="/console/docs/" target="_self"><${Icon} is="docs" />Docs</a>
    </nav>
  </div>`;
