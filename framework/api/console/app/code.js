// The Code tab: edit, test and save a script. Warnings and logged errors appear inline.
import { html, useEffect, useRef, useState } from '../lib/preact.js';
import { pageOf, params, setParams } from './route.js';
import { Failure, Loading, own, toast, useIsMounted } from './ui.js';
import { idOf, parseError, withoutLocation } from './format.js';
import { embeddedIn, rollBackSave, useSource } from './source.js';
import { lineIn, useLineErrors } from './lineerrors.js';
import { movedLines } from './compare.js';
import { Tests, useCheck } from './check.js';
import { Changes } from './diff.js';
import { Editor } from './editor.js';
import { Bar, Conflict, Message } from './codebar.js';
import { tryNow } from './try.js';
import { canChange } from './session.js';

export function Code(props) {
  const source = useSource(props);
  if (!source.live) return source.error ? html`<${Failure} error=${source.error} reload=${source.load} />` : html`<${Loading} />`;
  if (!canChange(props.path)) return html`<${ReadOnly} ...${props} live=${source.live} />`;
  if (!source.text && !source.isEdited && !source.live.version) return html`<${Loading} />`; // the template is still loading
  return html`<${Script} ...${props} source=${source} />`;
}

const modeOf = name => own({ lua: 'lua', html: 'html' }, /\w+$/.exec(name)) || 'text';
const lineInURL = () => Number(params.value.get('line')) || undefined;

// ReadOnly shows a script or module that the login may not change.
function ReadOnly({ path, live }) {
  const line = lineInURL();
  const marks = [...here(line), ...warningMarks(live.warnings, path)];
  return html`<div class="code">
    <div class="bar"><span class="what">scripts/${path}</span><small>read-only</small></div>
    <${Editor} text=${live.source} mode=${modeOf(path)} label=${path} line=${line} marks=${marks} readOnly />
  </div>`;
}

function Script({ id, path, isNew, meta, source, onSaved }) {
  const { live, text, files, hasConflict } = source;
  const [file, setFile] = useState(null); // the open embedded file, or null for the script
  const [showsChanges, setShowsChanges] = useState(false);
  const [message, setMessage] = useState('');
  const check = useCheck(id, isNew ? path : undefined);
  const editor = useRef();
  const isMounted = useIsMounted();
  const isModule = path.startsWith('lib/');
  const line = lineInURL();
  const loadError = check.loadError || fileLoadError(meta, live);
  const marks = useMarks({ id, path, source, loadError, line });
  const checked = (source.isEdited && check.checked) || { ...live, text: live.source };
  const openPath = file ? path.replace(/\.lua$/, '/') + file : path;
  const textOf = draft => (file ? own(draft.files, file) || '' : draft.text);
  const warnings = moved(warningMarks(checked.warnings, openPath), textOf(checked), textOf(source));
  useEffect(() => line && setFile(null), [line]);

  const jump = line => {
    setShowsChanges(false);
    setParams({ line }); // the editor may not be visible yet
    setTimeout(() => editor.current?.jump(line));
  };
  const write = value => {
    if (line) setParams({ line: null });
    source.write(value, file);
    check.checkSoon({ text: file ? text : value, files: file ? { ...files, [file]: value } : files });
  };
  const saveQueued = useRef(false); // Ctrl-S was pressed during a save
  // The focused element (such as a banner button) may have been removed.
  const restoreFocus = () => setTimeout(() => document.activeElement === document.body && editor.current?.focus());
  const save = async ({ overwrite = false } = {}) => {
    saveQueued.current = source.isSaving;
    if (source.isSaving) return;
    if (hasConflict && !overwrite) return setShowsChanges(true);
    if (!(await saveAndTest({ id, source, check, message, isMounted, onSaved }))) return;
    setMessage('');
    setShowsChanges(false);
    restoreFocus();
  };
  useEffect(() => {
    if (saveQueued.current && !source.isSaving && source.isEdited) save();
  }, [source.isSaving]);
  const overwriteLive = () => {
    source.rebase();
    save({ overwrite: true });
  };
  const discard = () => {
    const back = source.discard();
    setShowsChanges(false);
    restoreFocus();
    toast('Changes discarded.', { action: 'Undo', run: back });
  };
  const closeTests = () => {
    check.close();
    editor.current?.focus();
  };
  useSaveKey(save);

  return html`<div class="code">
    <${Bar}
      path=${path}
      isNew=${isNew}
      source=${source}
      names=${embeddedIn(text)}
      file=${file}
      choose=${setFile}
      loadError=${marks.find(m => m.kind === 'invalid')}
      jump=${jump}
      showsChanges=${showsChanges}
      toggleChanges=${() => setShowsChanges(!showsChanges)}
      isTesting=${check.tests === 'running'}
      test=${() => check.check({ text, files })}
      discard=${discard}
      save=${() => save()}
    />
    ${
      hasConflict &&
      html`<${Conflict} version=${live.version} compare=${() => setShowsChanges(true)}
      overwriteLive=${overwriteLive} discard=${discard} />`
    }
    ${loadError && !placeOf(loadError, path) && html`<${Elsewhere} message=${loadError.message} />`}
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
        text=${textOf(source)}
        onInput=${write}
        mode=${modeOf(file || path)}
        label=${file ? `Contents of ${file}` : isModule ? 'Module' : 'Script'}
        line=${file ? undefined : line}
        marks=${file ? warnings : [...marks, ...warnings]}
        handle=${editor}
        keys=${isModule ? [] : [{ key: 'Mod-Enter', run: () => tryNow(id) }]}
      />
    </div>
    <${OtherWarnings} warnings=${checked.warnings?.filter(w => w.file !== openPath)} />
    ${check.tests && html`<${Tests} path=${path} tests=${check.tests} jump=${jump} onClose=${closeTests} />`}
  </div>`;
}

// Elsewhere shows a load error that has no line in the open file, and links to the script or module that it names.
function Elsewhere({ message }) {
  const { path, line, message: text } = parseError(message);
  const place = path && html`<a href=${pageOf.object(idOf(path), 'code', { line })}>${path}:${line}</a>: `;
  return html`<div class="failure" role="alert"><span>${place}${text}</span></div>`;
}

// OtherWarnings shows the first warning for the modules and embedded files that are not open.
function OtherWarnings({ warnings }) {
  if (!warnings?.length) return null;
  const [{ file, line, message }, ...more] = warnings;
  return html`<div class="banner" role="status">
    <span>${file}:${line}: ${message}${more.length > 0 && ` (and ${more.length} more)`}</span>
  </div>`;
}

const warningMarks = (warnings, path) =>
  (warnings || []).filter(w => w.file === path).map(w => ({ line: w.line, kind: 'warning', text: w.message }));

// saveAndTest reports whether the script went live. Errors are shown inline.
async function saveAndTest({ id, source, check, message, isMounted, onSaved }) {
  if (!source.isEdited) {
    toast('No changes to save.');
    return false;
  }
  let done;
  try {
    done = await source.save(message);
  } catch (error) {
    if (!isMounted.current) toast(`Could not save ${id}: ${error.message}`, { isError: true });
    else if (error.status === 422) check.showError(error, source.text);
    else if (error.status !== 412) toast(error.message, { isError: true }); // a 412 shows the conflict banner
    return false;
  }
  onSaved();
  const back = async () => {
    await rollBackSave(id, done);
    toast(`Version ${done.before} is live again. Your changes were kept as a draft.`);
  };
  toast(done.message, done.before ? { action: 'Roll back', run: back } : {});
  check.check(done.sent).then(tests => tests?.test_count === 0 && check.close());
  return true;
}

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

// fileLoadError returns the load error for an object with no version yet.
function fileLoadError(meta, live) {
  const sourceError = !live.version && meta?.source_error;
  return sourceError?.line ? { message: sourceError.message, line: sourceError.line, of: live.source } : null;
}

const placeOf = (loadError, path) => lineIn(path, loadError.message, loadError.line);
const here = line => (line ? [{ line, kind: 'here' }] : []);

// useMarks returns the editor's line marks. A mark moves with its line and disappears when the line is edited.
function useMarks({ id, path, source: { live, text }, loadError, line }) {
  const errors = useLineErrors(id, path, live.version);
  const at = loadError && placeOf(loadError, path);
  const loadErrors = at ? [{ line: at, kind: 'invalid', text: withoutLocation(loadError.message) }] : [];
  return [...here(line), ...moved(errors, live.source, text), ...moved(loadErrors, loadError?.of, text)];
}

function moved(marks, from, to) {
  if (from === to || !marks.length) return marks;
  const lines = movedLines(from, to);
  return marks.filter(m => lines.has(m.line)).map(m => ({ ...m, line: lines.get(m.line) }));
}
