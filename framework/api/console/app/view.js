// Wraps a CodeMirror view. Loaded on demand.
import { EditorState, EditorView, historyField, keymap } from '../lib/editor.js';
import { extensions } from './codemirror.js';
import { differences } from './compare.js';
import { setMarks } from './marks.js';

const help = 'Press Escape, then Tab to leave the editor.';
const savedFields = { history: historyField };
const savedStates = new Map(); // saved state of closed editors
const maxSavedStates = 20;

// open creates an editor in element. latest.current holds the component's current props.
export function open(element, latest) {
  const { text, mode = 'lua', label, keys = [], readOnly = false, memory } = latest.current;
  const root = element.shadowRoot || element.attachShadow({ mode: 'open' });
  let silent = false; // suppresses onInput during replace

  const run = name => () => {
    latest.current.keys.find(k => k.key === name).run();
    return true;
  };
  const onUpdate = update => {
    if (update.docChanged && !silent) latest.current.onInput?.(update.state.sliceDoc());
  };
  const settings = {
    doc: text,
    extensions: [
      keymap.of(keys.map(({ key }) => ({ key, preventDefault: true, run: run(key) }))),
      extensions(mode),
      EditorView.contentAttributes.of({ 'aria-label': label, ...(mode !== 'json' && { 'aria-description': help }) }),
      EditorView.updateListener.of(onUpdate),
      EditorView.domEventHandlers({ beforeinput: typeOver }),
      EditorState.readOnly.of(readOnly),
      EditorState.lineSeparator.of(text.includes('\r\n') ? '\r\n' : '\n'),
    ],
  };
  const old = savedStates.get(memory);
  const state = old ? EditorState.fromJSON(old.state, settings, savedFields) : EditorState.create(settings);
  const view = new EditorView({ root, parent: root, state, scrollTo: old?.scroll });

  const lineAt = n => view.state.doc.line(Math.max(1, Math.min(n, view.state.doc.lines)));
  const editor = {
    focus: () => view.focus(),
    mark: (marks = []) => view.dispatch({ effects: setMarks.of(marks) }),
    jump(n) {
      const line = lineAt(n);
      view.dispatch({
        selection: { anchor: line.from + line.text.search(/\S|$/) },
        effects: EditorView.scrollIntoView(line.from, { y: 'center' }),
      });
      view.focus();
    },
    show: n => view.dispatch({ effects: EditorView.scrollIntoView(lineAt(n).from, { y: 'nearest', yMargin: 60 }) }),
    replace(text) {
      if (view.state.sliceDoc() === text) return;
      silent = true;
      view.dispatch({ changes: changesTo(view.state, text) });
      silent = false;
    },
    close() {
      savedStates.delete(memory);
      if (memory) savedStates.set(memory, { state: view.state.toJSON(savedFields), scroll: view.scrollSnapshot() });
      if (savedStates.size > maxSavedStates) savedStates.delete(savedStates.keys().next().value);
      view.destroy();
    },
  };
  editor.replace(text);
  return editor;
}

// typeOver replaces the selection with typed text. By default, the browser adds a style attribute, which violates the Content
// Security Policy.
function typeOver({ inputType, isComposing, data }, view) {
  const { from, to, empty } = view.state.selection.main;
  if (inputType !== 'insertText' || isComposing || empty || !data) return false;
  const typed = () => view.state.update(view.state.replaceSelection(data), { userEvent: 'input.type', scrollIntoView: true });
  const isHandled = view.state.facet(EditorView.inputHandler).some(handle => handle(view, from, to, data, typed)); // auto-close
  if (!isHandled) view.dispatch(typed());
  return true;
}

// changesTo diffs the document against text by line, so that the edits keep the cursor on its line.
function changesTo({ doc, lineBreak }, text) {
  const lines = text.split(lineBreak);
  return differences([...doc.iterLines()], lines).map(([from, to, first, last]) => {
    const insert = lines.slice(first, last).join(lineBreak);
    if (from > 0) return { from: doc.line(from).to, to: doc.line(to).to, insert: last > first ? lineBreak + insert : '' };
    if (to < doc.lines) return { from: 0, to: doc.line(to + 1).from, insert: last > first ? insert + lineBreak : '' };
    return { from: 0, to: doc.length, insert };
  });
}
