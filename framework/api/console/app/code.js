// The script of an object: write, check, save, test. What the log says of a line stands below it.
import { html, useEffect, useRef, useState } from '../lib/preact.js';
import { params, setParams } from './route.js';
import { Failure, Waiting, own, say, useIsHere } from './ui.js';
import { withoutPlace } from './words.js';
import { embeddedIn, undo, useSource } from './source.js';
import { lineIn, useLineErrors } from './lineerrors.js';
import { movedLines } from './compare.js';
import { Tests, useCheck } from './check.js';
import { Changes } from './diff.js';
import { Editor } from './editor.js';
import { Bar, Conflict, Message } from './codebar.js';
import { tryNow } from './try.js';

export function Code(props) {
  const source = useSource(props);
  if (!source.live) return source.error ? html`<${Failure} error=${source.error} again=${source.load} />` : html`<${Waiting} />`;
  if (props.path.startsWith('lib/')) return html`<${Module} ...${props} source=${source.live.source} />`;
  if (!source.text && !source.isEdited && !source.live.version) return html`<${Waiting} />`; // for the script to begin with
  return html`<${Script} ...${props} source=${source} />`;
}

const modeOf = name => own({ lua: 'lua', html: 'html' }, /\w+$/.exec(name)) || 'text';
const lineInAddress = () => Number(params.value.get('line')) || undefined;

// Module shows what belongs to all scripts.
function Module({ path, source }) {
  const line = lineInAddress();
  return html`<div class="code">
    <p class="banner">Scripts share this file. It can be changed only in the folder: scripts/${path}</p>
    <${Editor} text=${source} mode=${modeOf(path)} label=${path} line=${line} marks=${here(line)} readOnly />
  </div>`;
}

function Script({ id, path, fresh, meta, source, onSaved }) {
  const { live, text, files, hasConflict } = source;
  const [file, setFile] = useState(null); // the embedded file that is seen; null is the script
  const [showsChanges, setShowsChanges] = useState(false);
  const [message, setMessage] = useState('');
  const check = useCheck(id, fresh ? path : undefined);
  const editor = useRef();
  const isHere = useIsHere();
  const line = lineInAddress();
  const mistake = check.mistake || mistakeOfFile(meta, live);
  const marks = useMarks({ id, path, source, mistake, line });
  useEffect(() => line && setFile(null), [line]);

  const jump = line => {
    setShowsChanges(false);
    setParams({ line }); // the script may have to appear first
    setTimeout(() => editor.current?.jump(line));
  };
  const write = value => {
    if (line) setParams({ line: null });
    source.write(value, file);
    check.checkSoon({ text: file ? text : value, files: file ? { ...files, [file]: value } : files });
  };
  const savesAgain = useRef(false); // somebody pressed Ctrl-S while a save was under way
  // What had the focus may be gone, such as a question about a conflict.
  const comeBack = () => setTimeout(() => document.activeElement === document.body && editor.current?.focus());
  const save = async ({ over = false } = {}) => {
    savesAgain.current = source.isSaving;
    if (source.isSaving) return;
    if (hasConflict && !over) return setShowsChanges(true);
    if (!(await saveAndTest({ id, source, check, message, isHere, onSaved }))) return;
    setMessage('');
    setShowsChanges(false);
    comeBack();
  };
  useEffect(() => {
    if (savesAgain.current && !source.isSaving && source.isEdited) save();
  }, [source.isSaving]);
  const saveOver = () => {
    source.rebase();
    save({ over: true });
  };
  const discard = () => {
    const back = source.discard();
    setShowsChanges(false);
    comeBack();
    say('Your changes are gone.', { action: 'Undo', run: back });
  };
  const closeTests = () => {
    check.close();
    editor.current?.focus();
  };
  useSaveKey(save);

  return html`<div class="code">
    <${Bar}
      path=${path}
      fresh=${fresh}
      source=${source}
      names=${embeddedIn(text)}
      file=${file}
      choose=${setFile}
      mistake=${marks.find(m => m.kind === 'mistake')}
      jump=${jump}
      showsChanges=${showsChanges}
      toggleChanges=${() => setShowsChanges(!showsChanges)}
      isTesting=${check.tests === 'running'}
      test=${() => check.check({ text, files })}
      discard=${discard}
      save=${() => save()}
    />
    ${hasConflict && html`<${Conflict} version=${live.version} compare=${() => setShowsChanges(true)} saveOver=${saveOver} discard=${discard} />`}
    ${mistake && !placeOf(mistake, path) && html`<div class="failure" role="alert">${mistake.message}</div>`}
    ${
      showsChanges &&
      html`<div class="scroll">
        <${Message} message=${message} write=${setMessage} save=${() => save()} />
        <${Changes} path=${path} from=${{ text: live.source, files: live.files }} to=${{ text, files }} />
      </div>`
    }
    <div class="writing" hidden=${showsChanges}>
      <${Editor}
        key=${file}
        memory=${`${id}/${file || ''}`}
        text=${file ? own(files, file) || '' : text}
        onInput=${write}
        mode=${modeOf(file || path)}
        label=${file ? `Text of ${file}` : 'Script'}
        line=${file ? undefined : line}
        marks=${file ? [] : marks}
        handle=${editor}
        keys=${[{ key: 'Mod-Enter', run: () => tryNow(id) }]}
      />
    </div>
    ${check.tests && html`<${Tests} path=${path} tests=${check.tests} jump=${jump} onClose=${closeTests} />`}
  </div>`;
}

// saveAndTest gives whether the script is live now. What is wrong with it appears at its line.
async function saveAndTest({ id, source, check, message, isHere, onSaved }) {
  if (!source.isEdited) {
    say('There is nothing to save.');
    return false;
  }
  let done;
  try {
    done = await source.save(message);
  } catch (error) {
    if (!isHere.current) say(`${id} is not saved: ${error.message}`, { bad: true });
    else if (error.status === 422) check.refuse(error, source.text);
    else if (error.status !== 412) say(error.message, { bad: true }); // then the page asks what to do
    return false;
  }
  onSaved();
  const back = async () => {
    await undo(id, done);
    say(`Version ${done.before} is live again. Your edit is still here.`);
  };
  say(done.message, done.before ? { action: 'Undo', run: back } : {});
  check.check(done.sent).then(tests => tests?.test_count === 0 && check.close());
  return true;
}

// useSaveKey runs save at Ctrl-S, wherever the focus is.
function useSaveKey(save) {
  const latest = useRef();
  latest.current = save;
  useEffect(() => {
    const onKey = event => {
      if (!(event.ctrlKey || event.metaKey) || event.shiftKey || event.altKey || event.key.toLowerCase() !== 's') return;
      event.preventDefault();
      latest.current();
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
}

// mistakeOfFile is why an object has no version yet: its file does not load.
function mistakeOfFile(meta, live) {
  const sourceError = !live.version && meta?.source_error;
  return sourceError?.line ? { message: sourceError.message, line: sourceError.line, of: live.source } : null;
}

const placeOf = (mistake, path) => lineIn(path, mistake.message, mistake.line);
const here = line => (line ? [{ line, kind: 'here' }] : []);

// useMarks gives what the editor says about the lines of the script. Marks move with their lines, and go when somebody changes these.
function useMarks({ id, path, source: { live, text }, mistake, line }) {
  const errors = useLineErrors(id, path, live.version);
  const at = mistake && placeOf(mistake, path);
  const mistakes = at ? [{ line: at, kind: 'mistake', text: withoutPlace(mistake.message) }] : [];
  return [...here(line), ...moved(errors, live.source, text), ...moved(mistakes, mistake?.of, text)];
}

function moved(marks, from, to) {
  if (from === to || !marks.length) return marks;
  const lines = movedLines(from, to);
  return marks.filter(m => lines.has(m.line)).map(m => ({ ...m, line: lines.get(m.line) }));
}
