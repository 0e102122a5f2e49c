// Opens the try panel (panel.js) and tells it what to run.
import { signal, effect } from '../lib/preact.js';
import { path } from './route.js';
import { can } from './session.js';

export const tryOpen = signal(false);

// pendingTry is { id, subject }, where subject is a recorded call or a job. Without a subject, the panel runs its own request.
export const pendingTry = signal(null);

function openWith(id, subject) {
  pendingTry.value = { id, subject };
  tryOpen.value = true;
}
export const replayCall = (id, call) => openWith(id, { call });
export const tryJob = (id, job) => openWith(id, { job });
export const tryNow = id => openWith(id);

// Ctrl-Enter starts a dry run, except in forms and dialogs.
addEventListener('keydown', event => {
  const [page, id] = path.value;
  if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey) || event.defaultPrevented) return;
  if (page !== 'o' || !id || !can('deploy') || event.target.closest('form, dialog')) return;
  event.preventDefault();
  tryNow(id);
});

// Restore focus when the panel closes.
let before = null;
export const focus = { isDue: false }; // the panel has opened but is not focused yet
effect(() => {
  if (tryOpen.value) {
    focus.isDue = !pendingTry.peek();
    before = document.activeElement;
    while (before?.shadowRoot?.activeElement) before = before.shadowRoot.activeElement;
  } else if (document.activeElement?.closest('.try')) {
    requestAnimationFrame(() => before.focus()); // on a phone, the element is still hidden
  }
});
