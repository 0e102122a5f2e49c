export { EditorState, StateEffect, StateField } from '@codemirror/state';
export {
  EditorView,
  Decoration,
  WidgetType,
  keymap,
  lineNumbers,
  highlightActiveLine,
  highlightActiveLineGutter,
  highlightSpecialChars,
  drawSelection,
} from '@codemirror/view';
export { history, historyField, historyKeymap, defaultKeymap, indentWithTab } from '@codemirror/commands';
export {
  StreamLanguage,
  HighlightStyle,
  syntaxHighlighting,
  bracketMatching,
  indentUnit,
  indentOnInput,
} from '@codemirror/language';
export { autocompletion, completionKeymap, closeBrackets, closeBracketsKeymap } from '@codemirror/autocomplete';
export { search, searchKeymap, highlightSelectionMatches } from '@codemirror/search';
export { lua } from '@codemirror/legacy-modes/mode/lua';
export { html } from '@codemirror/legacy-modes/mode/xml';
export { tags } from '@lezer/highlight';
