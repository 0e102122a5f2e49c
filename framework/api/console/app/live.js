// The single connection to the change stream, GET /api/changes. It is closed while the tab is hidden, because browsers allow only
// six connections per host across all tabs.
import { batch, signal, useEffect } from '../lib/preact.js';
import { outage, query } from './api.js';
import { checkLogin } from './session.js';

export const connection = signal('new'); // 'new', 'live' or 'lost'
export const retryCount = signal(0); // incremented when failed requests should be retried

const maxObjects = 100; // per connection
const lostDelay = 5e3; // long enough for a station to restart
const idleTimeout = 20e3; // the station sends an event every 5 s, so this much silence means an outage
const maxBackoff = 4e3;

const followers = new Set();
let source;
let currentQuery; // the current connection's query string
let cursor; // position after the last event
let connectTimer;
let backoff = 1e3;
let idleTimer;
let lostTimer; // sets connection to 'lost'

// follow passes each event to the callback and returns an unsubscribe function. Subscribers must reload their data on each reset
// event, including the first. objects lists the IDs to follow. logs is a log filter, which only one subscriber may set.
export function follow(on, { objects = [], logs } = {}) {
  const follower = { on, objects, logs };
  followers.add(follower);
  if (cursor) queueMicrotask(() => followers.has(follower) && on({ reset: true })); // already connected
  scheduleConnect(0);
  return () => {
    followers.delete(follower);
    scheduleConnect(0);
  };
}

// useRetry retries a failed request when the station may be available again.
export function useRetry(error, retry) {
  useEffect(() => {
    if (error) retry();
  }, [retryCount.value]);
}

function scheduleConnect(ms) {
  clearTimeout(connectTimer);
  connectTimer = setTimeout(connect, ms);
}

function parameters() {
  const all = [...followers];
  const logs = all.find(f => f.logs)?.logs;
  const objects = [...new Set(all.flatMap(f => f.objects))].slice(0, maxObjects);
  return query({ ...logs, logs: logs && 'true', object: objects.join(',') });
}

function close() {
  source?.close();
  source = null;
  clearTimeout(idleTimer);
}

function connect() {
  if (document.hidden) {
    close();
    clearTimeout(lostTimer);
    lostTimer = null;
    return;
  }
  const wanted = parameters();
  if (source && wanted === currentQuery) return;
  close();
  currentQuery = wanted;
  source = new EventSource('/api/changes?' + [wanted, cursor && query({ cursor })].filter(Boolean).join('&'));
  source.onmessage = onMessage;
  source.onerror = reconnect;
  source.addEventListener('end', reconnect);
  resetIdleTimer();
}

function onMessage(message) {
  if (parameters() !== currentQuery) return; // subscriptions changed; the next connection resends this event
  cursor = message.lastEventId;
  backoff = 1e3;
  clearTimeout(lostTimer);
  lostTimer = null;
  resetIdleTimer();
  const event = JSON.parse(message.data);
  batch(() => {
    connection.value = 'live';
    if (outage.seen && event.summary) {
      outage.seen = false; // set again if the retry fails, so retries run every 5 s
      retryCount.value++;
    }
    for (const follower of [...followers]) follower.on(event);
  });
}

function resetIdleTimer() {
  clearTimeout(idleTimer);
  idleTimer = setTimeout(reconnect, idleTimeout);
}

// reconnect retries with backoff. EventSource's own retry gives up when a busy station rejects the connection.
function reconnect() {
  close();
  checkLogin(); // EventSource does not report the status of a rejected connection
  outage.seen = true;
  lostTimer ??= setTimeout(() => (connection.value = 'lost'), lostDelay);
  scheduleConnect(backoff);
  backoff = Math.min(2 * backoff, maxBackoff);
}

document.addEventListener('visibilitychange', connect);
