// The client for live updates. Every station serves this module at /_station/events.js; see "station docs events".

const firstDelay = 1000; // ms before reconnecting; doubles with each failed attempt
const maxDelay = 30000;
const maxSilence = 60000; // ms; the station sends a ping every 25 s

// listen connects to a route that returns events.subscribe(), and reconnects after any failure. All callbacks are optional:
//
//   start(data)    receives the current state at the beginning of every connection
//   message(data)  receives each later event
//   status(name)   receives "connecting", "live", "reconnecting", "paused" (the page is hidden) or "closed"
//
// It returns a function that disconnects permanently.
export function listen(url, { start, message, status, ...unknown } = {}) {
  for (const name in unknown) throw new TypeError(`listen: there is no option "${name}": use start, message or status`);
  const removal = new AbortController();
  let source, timer, current;
  let failures = 0;

  // Callbacks run last in each of these functions, because a callback may throw or disconnect.
  function report(name) {
    if (name === current) return;
    current = name;
    status?.(name);
  }

  function disconnect() {
    clearTimeout(timer);
    source?.close();
  }

  // A connection can die without an error, for example when a phone changes networks.
  function watch() {
    clearTimeout(timer);
    timer = setTimeout(retry, maxSilence);
  }

  function connect() {
    disconnect();
    source = new EventSource(url);
    source.onerror = retry; // EventSource itself gives up after any status other than 200
    source.addEventListener('ping', watch);
    source.addEventListener('start', event => {
      failures = 0;
      watch();
      start?.(JSON.parse(event.data));
    });
    source.addEventListener('start', () => report('live'), { signal: removal.signal });
    source.onmessage = event => {
      watch();
      message?.(JSON.parse(event.data));
    };
    watch();
  }

  function retry() {
    disconnect();
    const delay = Math.min(firstDelay * 2 ** failures++, maxDelay);
    timer = setTimeout(connect, delay * (0.5 + Math.random() / 2)); // the jitter keeps all pages from returning at once
    report('reconnecting');
  }

  // A browser opens only six HTTP/1.1 connections to a host, so hidden tabs must not hold any.
  function followVisibility() {
    if (document.hidden) {
      disconnect();
      report('paused');
    } else {
      connect();
      report('connecting');
    }
  }

  document.addEventListener('visibilitychange', followVisibility, { signal: removal.signal });
  addEventListener('online', followVisibility, { signal: removal.signal });
  followVisibility();
  return () => {
    removal.abort();
    disconnect();
    report('closed');
  };
}
