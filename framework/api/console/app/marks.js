// Line annotations in the editor: load errors, logged errors, and the line that the URL points to.
//
// A mark is { line, kind, text, to }. kind is "invalid", "error", "warning" or "here". to is an optional link target.
import { Decoration, EditorView, StateEffect, StateField, WidgetType } from '../lib/editor.js';

export const marksTheme = {
  // A margin here would shift the line numbers, so use padding.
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
  '.mark.invalid': { padding: '2px 16px 6px 8px', color: 'var(--err)', background: 'var(--err-soft)' },
  '.mark.invalid > *': { fontWeight: 500 },
  '.cm-line.invalid': { background: 'var(--err-soft)' },
  '.cm-line.here, &.cm-focused .cm-activeLine.here': { background: 'var(--accent-soft)' },
};

class MarkWidget extends WidgetType {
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
  // Reuse the element so that it keeps focus when its timestamp changes.
  updateDOM(box) {
    const { kind, text, to } = this.mark;
    const label = box.firstChild;
    if ((label.localName === 'a') !== !!to) return false;
    box.className = `mark ${kind}`;
    box.style.paddingLeft = `calc(8px + ${this.indent}ch)`;
    label.textContent = text;
    if (to) label.href = to;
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
  const isInvalid = mark.kind === 'invalid';
  const widget = new MarkWidget(mark, isInvalid ? 0 : line.text.search(/\S|$/));
  const below = Decoration.widget({ widget, block: true, side: 1 }).range(line.to);
  return isInvalid ? [Decoration.line({ class: 'invalid' }).range(line.from), below] : [below];
}

// setMarks replaces all marks in an editor. The marks field renders them.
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
