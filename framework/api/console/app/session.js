// Who is logged in, and with which rights. The identity is fixed while the page is loaded: any change reloads the page, so that
// nothing in memory outlives a login.
import { apiFetch, hooks, send } from './api.js';
import { claimStorage, onOwnerChange } from './storage.js';

// me is the response to GET /api/me, or null without a login. start.js sets it before it loads any page.
export let me = null;

// can reports whether the login has a right, such as 'write'.
export const can = right => me.rights.includes(right);

// isLocal reports whether the console runs on the station's own machine, without a login.
export const isLocal = () => me.via === 'local';

// inScope reports whether the login's rights apply to an object.
export const inScope = id =>
  !me.only || me.only.split(',').some(pattern => RegExp(`^${pattern.replaceAll('.', '\\.').replace(/\*+/g, '.*')}$`).test(id));

// canChange reports whether the login may save the script or module at path. A module can affect any object.
export const canChange = path => can('deploy') && !(me.only && path.startsWith('lib/'));

async function readIdentity() {
  try {
    return await apiFetch('/api/me');
  } catch (error) {
    if (error.status === 401) return null;
    throw error;
  }
}

// identify sets me. It throws an ApiError if the station cannot be reached.
export async function identify() {
  me = await readIdentity();
  onOwnerChange(() => restart('/console/')); // a login or logout in another tab
  if (!me || isLocal()) return;
  claimStorage(me.name);
  hooks.onUnauthorized = checkLogin;
  addEventListener('pageshow', event => event.persisted && restart()); // the back button can restore a page after a logout
}

let isChecking = false;

// checkLogin reloads the page if the login has ended or was replaced.
export async function checkLogin() {
  if (isChecking || isLocal()) return;
  isChecking = true;
  const current = await readIdentity().catch(() => me); // live.js reports outages, and checks again when it reconnects
  isChecking = false;
  if (JSON.stringify(current) !== JSON.stringify(me)) restart();
}

// logOut ends the login, and deletes everything that it has stored in the browser.
export async function logOut() {
  await send('/api/logout', 'POST');
  claimStorage(null);
  restart('/console/');
}

let isRestarting = false;

// restart hides the page and loads the console again, at the given address or the current one.
function restart(address) {
  isRestarting = true;
  document.body.hidden = true;
  if (address) history.replaceState(null, '', address);
  location.reload();
}

// An upload cannot finish after its login has ended, so it must not keep the page open.
addEventListener('beforeunload', event => isRestarting && event.stopImmediatePropagation());
