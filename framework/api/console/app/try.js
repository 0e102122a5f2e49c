// Opens the panel in which one tries an object (panel.js), and hands it what to try.
import { signal, effect } from '../lib/preact.js';
import { path } from './route.js';

export const tryOpen = signal(false); // the panel takes no room until it is used

// What another part of the page gives the panel to try: { id, subject }. A subject is a recorded call or a job; without one it is the
// request in the panel.
export const handed = signal(null);

function hand(id, subject) {
  handed.value = { id, subject };
  tryOpen.value = true;
}
export const replayCall = (id, call) => hand(id, { call });
export const tryJob = (id, job) => hand(id, { job });
export const tryNow = id => hand(id);

// Ctrl-Enter tries, but where it sends a form.
addEventListener('keydown', event => {
  const [page, id] = path.value;
  if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey) || event.defaultPrevented) return;
  if (page !== 'o' || !id || event.target.closest('form, dialog')) return;
  event.preventDefault();
  tryNow(id);
});

// Whoever closes the panel comes back to where they were.
let before = null;
export const focus = { isDue: false }; // the panel was opened, and has not taken the focus yet
effect(() => {
  if (tryOpen.value) {
    focus.isDue = !handed.peek();
    before = document.activeElement;
    while (before?.shadowRoot?.activeElement) before = before.shadowRoot.activeElement;
  } else if (document.activeElement?.closest('.try')) {
    requestAnimationFrame(() => before.focus()); // a phone shows it again by then
  }
});
