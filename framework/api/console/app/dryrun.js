// Sends the try panel's dry runs and real calls.
import { useEffect, useRef, useState } from '../lib/preact.js';
import { apiFetch, object, query, send } from './api.js';
import { confirmAction } from './ui.js';

const pause = 250; // debounce delay in ms

// useDryRun dry-runs wanted, a POST /api/try body. If follows is true, each edit triggers a debounced rerun. The hook returns
// { done, waiting, old, run, make }, where done is { call, error, isReal } and old means that done is outdated.
export function useDryRun(wanted, version, follows) {
  const text = JSON.stringify(wanted);
  const [done, setDone] = useState(null);
  const [waiting, setWaiting] = useState(''); // 'try' or 'real'
  const inFlight = useRef();
  const latest = useRef();
  latest.current = { text, of: version + text, waiting };

  // make aborts the call in flight and runs start.
  const make = async (start, isReal) => {
    if (latest.current.waiting === 'real') return; // never discard a real call's result
    inFlight.current?.abort();
    const controller = (inFlight.current = new AbortController());
    const { of } = latest.current;
    setWaiting(isReal ? 'real' : 'try');
    try {
      const call = await start(controller.signal);
      if (!controller.signal.aborted && call) setDone({ call, isReal, of });
    } catch (error) {
      if (!controller.signal.aborted) setDone(last => ({ call: last?.call, isReal, error, of }));
    }
    if (inFlight.current === controller) setWaiting('');
  };
  const run = () =>
    make(signal =>
      apiFetch('/api/try', {
        method: 'POST',
        headers: { 'Content-Type': 'application/json' },
        body: latest.current.text,
        signal,
      }),
    );

  const old = done && !done.isReal && done.of !== latest.current.of;
  useEffect(() => {
    if (!old || !follows || waiting === 'real') return;
    const timer = setTimeout(run, pause);
    return () => clearTimeout(timer);
  }, [old, follows, waiting === 'real', latest.current.of]);
  useEffect(() => () => inFlight.current?.abort(), []);
  return { done, waiting, old, run, make };
}

// logOf returns a request's log entries from all objects.
export async function logOf(requestID) {
  const { logs } = await apiFetch('/api/logs?' + query({ request_id: requestID, limit: 1000 }));
  return logs.reverse();
}

// withLog adds a call's log entries. If they fail to load, the result is still shown.
async function withLog(call, requestID) {
  try {
    return { ...call, log: await logOf(requestID) };
  } catch (error) {
    return { ...call, noLog: error.message };
  }
}

async function timed(start) {
  const startedAt = performance.now();
  const call = await start();
  if (!call) return null;
  const duration_ms = performance.now() - startedAt;
  return withLog({ ...call, duration_ms }, call.request_id);
}

export const sendCall = (id, request) => timed(() => send(object(id, '/calls'), 'POST', request));

// replayForReal replays a recorded call as its original caller. It returns null if the user cancels.
export async function replayForReal(id, call) {
  const title = `Replay ${call.method} ${call.path} for real?`;
  const yes = await confirmAction(
    title,
    'This runs the latest version as the original caller. It can change data and send email.',
    'Replay',
  );
  if (!yes) return null;
  const replay = force => timed(() => send(object(id, '/calls'), 'POST', { replay: call.call_id, force }));
  try {
    return await replay(false);
  } catch (error) {
    if (error.code === 'side_effects')
      return (await confirmAction('Replay anyway?', call.replay_warning, 'Replay anyway')) ? replay(true) : null;
    if (error.code !== 'already_replayed') throw error;
    return (await confirmAction('Replay again?', error.message, 'Replay again')) ? replay(true) : null;
  }
}

export async function runJob(id, name) {
  const { run, message } = await send(object(id, '/jobs'), 'POST', { action: 'run', name });
  return run ? withLog({ message, duration_ms: run.duration_ms }, run.request_id) : { message };
}
