// What the editor says about lines: a mistake, errors that the log has of a line, and the line that an address names.
//
// A mark is { line, kind, text, to }. kind is "mistake", "error", "warning" or "here"; to is the page that an error or a warning leads to.
import { Decoration, EditorView, StateEffect, StateField, WidgetType } from '../lib/editor.js';

export const marksLook = {
  // Padding, since a margin here would shift the line numbers.
  '.mark': { padding: '0 16px 2px 8px' },
  '.mark > *': {
    display: 'inline-block',
    color: 'inherit',
    font: '12px/18px var(--sans)',
    whiteSpace: 'pre-wrap',
    overflowWrap: 'anywhere',
    textDecoration: 'none',
  },
  '.mark a:hover, .mark a:focus-visible': { textDecoration: 'underline' },
  '.mark.error': { color: 'var(--err)' },
  '.mark.warning': { color: 'var(--warn)' },
  '.mark.mistake': { padding: '2px 16px 6px 8px', color: 'var(--err)', background: 'var(--err-soft)' },
  '.mark.mistake > *': { fontWeight: 500 },
  '.cm-line.mistaken': { background: 'var(--err-soft)' },
  '.cm-line.here, &.cm-focused .cm-activeLine.here': { background: 'var(--accent-soft)' },
};

// Below is the text below a line.
class Below extends WidgetType {
  constructor(mark, indent) {
    super();
    this.mark = mark;
    this.indent = indent;
  }
  eq(other) {
    return JSON.stringify([this.mark, this.indent]) === JSON.stringify([other.mark, other.indent]);
  }
  toDOM() {
    const box = document.createElement('div');
    box.append(document.createElement(this.mark.to ? 'a' : 'span'));
    this.updateDOM(box);
    return box;
  }
  // updateDOM keeps the element, and with it the focus, if only its time has changed.
  updateDOM(box) {
    const { kind, text, to } = this.mark;
    const said = box.firstChild;
    if ((said.localName === 'a') !== !!to) return false;
    box.className = `mark ${kind}`;
    box.style.paddingLeft = `calc(8px + ${this.indent}ch)`;
    said.textContent = text;
    if (to) said.href = to;
    return true;
  }
  ignoreEvent() {
    return true;
  }
}

function decorate(mark, doc) {
  if (!(mark.line >= 1 && mark.line <= doc.lines)) return [];
  const line = doc.line(mark.line);
  if (mark.kind === 'here') return [Decoration.line({ class: 'here' }).range(line.from)];
  const isMistake = mark.kind === 'mistake';
  const widget = new Below(mark, isMistake ? 0 : line.text.search(/\S|$/));
  const below = Decoration.widget({ widget, block: true, side: 1 }).range(line.to);
  return isMistake ? [Decoration.line({ class: 'mistaken' }).range(line.from), below] : [below];
}

// setMarks is the effect that replaces all marks of an editor, and marks what shows them.
export const setMarks = StateEffect.define();
export const marks = StateField.define({
  create: () => Decoration.none,
  update(shown, { effects, changes, state }) {
    const set = effects.findLast(e => e.is(setMarks));
    if (!set) return shown.map(changes);
    const all = set.value.flatMap(mark => decorate(mark, state.doc));
    return Decoration.set(all, true);
  },
  provide: shown => EditorView.decorations.from(shown),
});
