// What an editor does with its text. It is loaded when the first one appears.
import { EditorState, EditorView, historyField, keymap } from '../lib/editor.js';
import { extensions } from './codemirror.js';
import { differences } from './compare.js';
import { setMarks } from './marks.js';

const help = 'Press Escape, then Tab to leave the editor.';
const kept = { history: historyField };
const memories = new Map(); // what editors had when they were closed
const mostMemories = 20;

// open makes an editor in an element. latest.current has the newest properties of the component.
export function open(element, latest) {
  const { text, mode = 'lua', label, keys = [], readOnly = false, memory } = latest.current;
  const root = element.shadowRoot || element.attachShadow({ mode: 'open' });
  let silent = false; // while a text from outside is put in

  const run = name => () => {
    latest.current.keys.find(k => k.key === name).run();
    return true;
  };
  const tell = update => {
    if (update.docChanged && !silent) latest.current.onInput?.(update.state.sliceDoc());
  };
  const settings = {
    doc: text,
    extensions: [
      keymap.of(keys.map(({ key }) => ({ key, preventDefault: true, run: run(key) }))),
      extensions(mode),
      EditorView.contentAttributes.of({ 'aria-label': label, ...(mode !== 'json' && { 'aria-description': help }) }),
      EditorView.updateListener.of(tell),
      EditorView.domEventHandlers({ beforeinput: typeOver }),
      EditorState.readOnly.of(readOnly),
      EditorState.lineSeparator.of(text.includes('\r\n') ? '\r\n' : '\n'),
    ],
  };
  const old = memories.get(memory);
  const state = old ? EditorState.fromJSON(old.state, settings, kept) : EditorState.create(settings);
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
      memories.delete(memory);
      if (memory) memories.set(memory, { state: view.state.toJSON(kept), scroll: view.scrollSnapshot() });
      if (memories.size > mostMemories) memories.delete(memories.keys().next().value);
      view.destroy();
    },
  };
  editor.replace(text);
  return editor;
}

// typeOver replaces the selected text by what is typed. If the browser did it, it would give the new text a style attribute, which the
// content policy forbids and reports.
function typeOver({ inputType, isComposing, data }, view) {
  const { from, to, empty } = view.state.selection.main;
  if (inputType !== 'insertText' || isComposing || empty || !data) return false;
  const typed = () => view.state.update(view.state.replaceSelection(data), { userEvent: 'input.type', scrollIntoView: true });
  const isHandled = view.state.facet(EditorView.inputHandler).some(handle => handle(view, from, to, data, typed)); // as brackets do
  if (!isHandled) view.dispatch(typed());
  return true;
}

// changesTo gives what makes a text another one, line by line: so the cursor stays in its line.
function changesTo({ doc, lineBreak }, text) {
  const lines = text.split(lineBreak);
  return differences([...doc.iterLines()], lines).map(([from, to, first, last]) => {
    const insert = lines.slice(first, last).join(lineBreak);
    if (from > 0) return { from: doc.line(from).to, to: doc.line(to).to, insert: last > first ? lineBreak + insert : '' };
    if (to < doc.lines) return { from: 0, to: doc.line(to + 1).from, insert: last > first ? insert + lineBreak : '' };
    return { from: 0, to: doc.length, insert };
  });
}
