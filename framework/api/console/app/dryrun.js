// Makes the calls of the try panel: dry runs, which change nothing, and real calls.
import { useEffect, useRef, useState } from '../lib/preact.js';
import { ask, object, query, send } from './api.js';
import { sure } from './ui.js';

const pause = 250; // ms without a key, before the dry run is repeated

// useDryRun manages the dry runs of wanted, a body for POST /api/try. If follows is true, it reruns after each edit once the user
// pauses. It returns { done, waiting, old, run, make }: done is { call, error, isReal }, and old means that done is outdated.
export function useDryRun(wanted, version, follows) {
  const text = JSON.stringify(wanted);
  const [done, setDone] = useState(null);
  const [waiting, setWaiting] = useState(''); // 'try' or 'real'
  const under = useRef(); // the call that is under way
  const latest = useRef();
  latest.current = { text, of: version + text, waiting };

  // make lets a call replace the one under way; begin gives its promise.
  const make = async (begin, isReal) => {
    if (latest.current.waiting === 'real') return; // nobody misses what came of a real call
    under.current?.abort();
    const mine = (under.current = new AbortController());
    const { of } = latest.current;
    setWaiting(isReal ? 'real' : 'try');
    try {
      const call = await begin(mine.signal);
      if (!mine.signal.aborted && call) setDone({ call, isReal, of });
    } catch (error) {
      if (!mine.signal.aborted) setDone(last => ({ call: last?.call, isReal, error, of }));
    }
    if (under.current === mine) setWaiting('');
  };
  const run = () =>
    make(signal =>
      ask('/api/try', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: latest.current.text, signal }),
    );

  const old = done && !done.isReal && done.of !== latest.current.of;
  useEffect(() => {
    if (!old || !follows || waiting === 'real') return;
    const timer = setTimeout(run, pause);
    return () => clearTimeout(timer);
  }, [old, follows, waiting === 'real', latest.current.of]);
  useEffect(() => () => under.current?.abort(), []);
  return { done, waiting, old, run, make };
}

// logOf gives what a call has logged, in all objects.
export async function logOf(requestID) {
  const { logs } = await ask('/api/logs?' + query({ request_id: requestID, limit: 1000 }));
  return logs.reverse();
}

// withLog adds what a call has logged. The call was made, whether its log can be read or not.
async function withLog(call, requestID) {
  try {
    return { ...call, log: await logOf(requestID) };
  } catch (error) {
    return { ...call, noLog: error.message };
  }
}

// timed adds to a call how long it took, and its log.
async function timed(begin) {
  const began = performance.now();
  const call = await begin();
  if (!call) return null;
  const duration_ms = performance.now() - began;
  return withLog({ ...call, duration_ms }, call.request_id);
}

// sendCall makes a new call.
export const sendCall = (id, request) => timed(() => send(object(id, '/calls'), 'POST', request));

// replayForReal replays a recorded call as its original caller. It asks for confirmation first, and returns null if refused.
export async function replayForReal(id, call) {
  const title = `Replay ${call.method} ${call.path} for real?`;
  const yes = await sure(
    title,
    'It runs the newest version as the original caller, and really changes data and sends emails.',
    'Replay',
  );
  if (!yes) return null;
  const replay = force => timed(() => send(object(id, '/calls'), 'POST', { replay: call.call_id, force }));
  try {
    return await replay(false);
  } catch (error) {
    if (error.code === 'side_effects')
      return (await sure('Replay it anyway?', call.replay_warning, 'Replay anyway')) ? replay(true) : null;
    if (error.code !== 'already_replayed') throw error;
    return (await sure('Replay it once more?', error.message, 'Replay again')) ? replay(true) : null;
  }
}

// runJob lets a job run now.
export async function runJob(id, name) {
  const { run, message } = await send(object(id, '/jobs'), 'POST', { action: 'run', name });
  return run ? withLog({ message, duration_ms: run.duration_ms }, run.request_id) : { message };
}
