// What the station says of a script that is not saved: whether it loads, and how its tests end.
import { html, useEffect, useRef, useState } from '../lib/preact.js';
import { ask, object } from './api.js';
import { sourceOf } from './source.js';
import { lineIn } from './lineerrors.js';
import { count, withoutPlace } from './words.js';

const pause = 800; // ms without a key, then a script is checked while somebody writes it

// useCheck gives
//   mistake         why the script does not load, with the text it was found in
//   tests           how the tests ended: the answer, { error }, or 'running'
//   check(draft)    asks for both at once, and gives the answer; undefined if it came too late
//   checkSoon(draft)  asks when nobody has typed for a moment
//   refuse(error, text)  takes what a save was told
//   close()  forgets how the tests ended
export function useCheck(id, path) {
  const [mistake, setMistake] = useState(null);
  const [tests, setTests] = useState(null);
  const current = useRef({});
  const stop = () => {
    clearTimeout(current.current.timer);
    current.current.abort?.abort();
  };
  useEffect(() => stop, []);

  const refuse = (error, text) => setMistake({ ...error, message: error.message, of: text });
  const answerTo = async draft => {
    const abort = new AbortController();
    current.current.abort = abort;
    try {
      const body = JSON.stringify({ ...sourceOf(draft), path });
      const headers = { 'Content-Type': 'application/json' };
      const answer = await ask(object(id, '/test'), { method: 'POST', headers, body, signal: abort.signal });
      if (abort.signal.aborted) return undefined;
      setMistake(null);
      return answer;
    } catch (error) {
      if (abort.signal.aborted) return undefined;
      if (error.status === 422) refuse(error, draft.text);
      return { error };
    }
  };
  return {
    mistake,
    tests,
    refuse,
    async check(draft) {
      stop();
      setTests('running');
      const answer = await answerTo(draft);
      if (answer) setTests(answer);
      return answer;
    },
    checkSoon(draft) {
      stop();
      const run = async () => {
        const answer = await answerTo(draft);
        if (answer) setTests(old => old && answer); // whoever looks at the tests sees them change
      };
      current.current.timer = setTimeout(run, pause);
    },
    close() {
      stop();
      setTests(null);
    },
  };
}

function summary(tests) {
  if (tests === 'running') return ['', 'The tests run …'];
  if (tests.error) return ['err', tests.error.status === 422 ? 'The script does not load.' : tests.error.message];
  if (!tests.test_count) return ['', 'This script has no tests. Functions named test_… are tests.'];
  if (tests.failed) return ['err', `${tests.failed} of ${count(tests.test_count, 'test')} failed`];
  return ['ok', `${count(tests.passed, 'test')} passed` + (tests.skipped ? `, ${tests.skipped} skipped` : '')];
}

// Tests shows how they ended. jump goes to a line of the script at path.
export function Tests({ path, tests, jump, onClose }) {
  const [tone, text] = summary(tests);
  const failed = tests.results?.filter(t => t.status === 'failed') || [];
  return html`<section class="tests" aria-label="Tests">
    <header class="row">
      <b class=${tone} role="status">${text}</b>
      <button class="plain" aria-label="Close the tests" onClick=${onClose}>×</button>
    </header>
    ${
      failed.length > 0 &&
      html`<ul>
        ${failed.map(t => html`<${Failed} key=${t.name} name=${t.name} error=${t.error} line=${lineIn(path, t.error, t.line)} jump=${jump} />`)}
      </ul>`
    }
  </section>`;
}

const Failed = ({ name, error, line, jump }) =>
  html`<li>
    <b>${name}</b>
    ${line && html`<button class="link" onClick=${() => jump(line)}>line ${line}</button>`}
    <span>${line ? withoutPlace(error) : error}</span>
  </li>`;
