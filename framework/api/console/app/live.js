// The one connection by which the station tells what changes (HTTP.md, "Following changes"). It is closed while nobody looks at the tab:
// a browser has six connections to a station, for all of its tabs together.
import { batch, signal, useEffect } from '../lib/preact.js';
import { missed, query } from './api.js';

export const connection = signal('new'); // then 'live'; 'lost' if the station has not answered for a while
export const returns = signal(0); // rises when it is time to read again what a station has not answered

const mostObjects = 100; // that one connection follows
const restart = 5e3; // a station that starts again is back by then
const silence = 20e3; // the station says something every 5 s: after this time the connection is dead, as after the sleep of a laptop
const longestPause = 4e3; // between two attempts

const followers = new Set();
let source; // the EventSource
let asked; // its parameters
let cursor; // behind the last event
let planned; // the timer of the next attempt
let pause = 1e3; // until then
let silent; // the timer that ends a silent connection
let doubt; // the timer that makes it 'lost'

// follow calls on with each event, until the function that it gives is called. The first event has reset: read then what you show, and
// again at each later reset. objects are ids whose data is followed, and logs the filter of the log entries that are wanted; only one part
// of a page can have one.
export function follow(on, { objects = [], logs } = {}) {
  const follower = { on, objects, logs };
  followers.add(follower);
  if (cursor) queueMicrotask(() => followers.has(follower) && on({ reset: true })); // it follows from here on
  plan(0);
  return () => {
    followers.delete(follower);
    plan(0);
  };
}

// useReturn reads again what has failed, when the station may answer.
export function useReturn(error, again) {
  useEffect(() => {
    if (error) again();
  }, [returns.value]);
}

function plan(ms) {
  clearTimeout(planned);
  planned = setTimeout(connect, ms);
}

function parameters() {
  const all = [...followers];
  const logs = all.find(f => f.logs)?.logs;
  const objects = [...new Set(all.flatMap(f => f.objects))].slice(0, mostObjects);
  return query({ ...logs, logs: logs && 'true', object: objects.join(',') });
}

function close() {
  source?.close();
  source = null;
  clearTimeout(silent);
}

function connect() {
  if (document.hidden) {
    close();
    clearTimeout(doubt);
    doubt = null;
    return;
  }
  const wanted = parameters();
  if (source && wanted === asked) return;
  close();
  asked = wanted;
  source = new EventSource('/api/changes?' + [wanted, cursor && query({ cursor })].filter(Boolean).join('&'));
  source.onmessage = hear;
  source.onerror = again;
  source.addEventListener('end', again);
  listen();
}

function hear(message) {
  if (parameters() !== asked) return; // somebody follows something else now: the next connection begins with this event
  cursor = message.lastEventId;
  pause = 1e3;
  clearTimeout(doubt);
  doubt = null;
  listen();
  const event = JSON.parse(message.data);
  batch(() => {
    connection.value = 'live';
    if (missed.is && event.stations) {
      missed.is = false; // and true again if a station still does not answer: then until the next such event, after 5 s
      returns.value++;
    }
    for (const follower of [...followers]) follower.on(event);
  });
}

// listen connects again if nothing comes.
function listen() {
  clearTimeout(silent);
  silent = setTimeout(again, silence);
}

// again connects after a pause. Browsers would do so, too, but not if the station refuses the connection since it is busy.
function again() {
  close();
  missed.is = true;
  doubt ??= setTimeout(() => (connection.value = 'lost'), restart);
  plan(pause);
  pause = Math.min(2 * pause, longestPause);
}

document.addEventListener('visibilitychange', connect);
