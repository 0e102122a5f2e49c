// CodeMirror's theme and extensions. Loaded on demand.
import * as cm from '../lib/editor.js';
import functions from './functions.js';
import { marks, marksTheme } from './marks.js';

const theme = {
  '&': { height: '100%', color: 'var(--text)', fontSize: 'var(--code-size)' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { overflow: 'auto', fontFamily: 'var(--mono)', fontVariantLigatures: 'none', lineHeight: '20px' },
  '.cm-content': { padding: '8px 0', caretColor: 'var(--accent)' },
  '.cm-cursor': { borderLeft: '2px solid var(--accent)' },
  '.cm-line': { padding: '0 16px 0 8px' },

  '.cm-gutters': { paddingLeft: '8px', color: 'var(--muted)', background: 'var(--bg)', border: 'none' },
  '.cm-lineNumbers .cm-gutterElement': { minWidth: '28px', padding: '0 8px 0 0' },
  '.cm-activeLine, .cm-activeLineGutter': { background: 'transparent' },
  '&.cm-focused .cm-activeLine': { background: 'var(--hover)' },
  '&.cm-focused .cm-activeLineGutter': { color: 'var(--text)' },

  '.cm-selectionBackground, &.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground': {
    background: 'var(--select)',
  },
  '.cm-selectionMatch, .cm-searchMatch': { background: 'var(--warn-soft)' },
  '.cm-searchMatch-selected': { background: 'var(--select)' },
  '.cm-matchingBracket': { background: 'none !important' },
  '&.cm-focused .cm-matchingBracket': { background: 'var(--select) !important' },

  '.cm-panels': {
    color: 'var(--text)',
    background: 'var(--side)',
    borderColor: 'var(--line) !important',
    font: '13px/20px var(--sans)',
  },
  '.cm-textfield, .cm-button': {
    color: 'inherit',
    background: 'var(--bg)',
    border: '1px solid var(--line-strong)',
    borderRadius: '4px',
    font: 'inherit',
  },

  '.cm-tooltip': {
    background: 'var(--raised)',
    border: '1px solid var(--line-strong)',
    borderRadius: '6px',
    boxShadow: 'var(--shadow)',
  },
  '.cm-tooltip.cm-tooltip-autocomplete > ul': { maxHeight: '220px', fontFamily: 'var(--mono)', fontSize: '12px' },
  '.cm-tooltip.cm-tooltip-autocomplete > ul > li': { padding: '3px 8px', lineHeight: '18px' },
  '.cm-tooltip-autocomplete ul li[aria-selected]': {
    color: 'var(--text) !important',
    background: 'var(--accent-soft) !important',
  },
  '.cm-completionMatchedText': { color: 'var(--accent)', textDecoration: 'none' },
  '.cm-completionDetail': { marginLeft: '0', color: 'var(--muted)', fontStyle: 'normal' },
  '.cm-tooltip.cm-completionInfo': {
    maxWidth: '280px',
    padding: '8px 12px',
    color: 'var(--muted)',
    font: '12px/18px var(--sans)',
  },
};

const t = cm.tags;
const colors = [
  { tag: t.comment, color: 'var(--c-comment)' },
  { tag: t.keyword, color: 'var(--c-word)' },
  { tag: t.string, color: 'var(--c-string)' },
  { tag: [t.number, t.bool, t.null, t.atom], color: 'var(--c-number)' },
  { tag: [t.propertyName, t.standard(t.variableName)], color: 'var(--text)' },
];

const completions = functions.map(([label, detail, info]) => ({ label, detail, info, type: 'function' }));

// complete suggests names by prefix. Nothing is preselected, so Enter still inserts a newline.
function complete(context) {
  const word = context.matchBefore(/[\w.]+/);
  if (!word || (word.text.length < 2 && !context.explicit)) return null;
  const options = completions.filter(({ label }) => label.startsWith(word.text) && label !== word.text);
  return { from: word.from, options, filter: false, getMatch: () => [0, word.text.length] };
}

// plain is a minimal tokenizer for JSON, JavaScript and CSS. Their full language modes are too large to bundle.
const plain = {
  startState: () => ({ inComment: false }),
  token(stream, state) {
    if (state.inComment || stream.match('/*')) {
      state.inComment = !stream.match(/.*?\*\//);
      if (state.inComment) stream.skipToEnd();
      return 'comment';
    }
    if (stream.match(/\/\/.*/)) return 'comment';
    if (stream.match(/"(?:[^"\\]|\\.)*"(?=\s*:)/)) return 'propertyName';
    if (stream.match(/(["'`])(?:(?!\1)[^\\]|\\.)*\1?/)) return 'string';
    if (stream.match(/-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?\b/)) return 'number';
    if (stream.match(/(?:true|false|null)\b/)) return 'atom';
    if (stream.match(/(?:async|await|class|const|else|export|for|function|if|import|let|new|return|while)\b/)) return 'keyword';
    if (!stream.match(/[\w$#-]+/)) stream.next();
    return null;
  },
};

const keys = [...cm.closeBracketsKeymap, ...cm.completionKeymap, ...cm.searchKeymap, ...cm.historyKeymap, ...cm.defaultKeymap];

// In multiline editors, Tab indents. Escape followed by Tab leaves the editor.
const code = [
  cm.keymap.of([cm.indentWithTab, ...keys]),
  cm.lineNumbers(),
  cm.highlightActiveLine(),
  cm.highlightActiveLineGutter(),
  cm.highlightSelectionMatches(),
];

const modes = {
  lua: [
    cm.StreamLanguage.define({ ...cm.lua, languageData: { ...cm.lua.languageData, commentTokens: { line: '--' } } }),
    cm.indentOnInput(),
    cm.autocompletion({ override: [complete], icons: false, selectOnOpen: false }),
    code,
  ],
  html: [cm.StreamLanguage.define(cm.html), code],
  text: [cm.StreamLanguage.define(plain), code],
  json: [cm.StreamLanguage.define(plain), cm.EditorView.lineWrapping, cm.keymap.of(keys)],
};

export const extensions = mode => [
  cm.EditorView.theme({ ...theme, ...marksTheme }),
  cm.syntaxHighlighting(cm.HighlightStyle.define(colors)),
  marks,
  cm.history(),
  cm.drawSelection(),
  cm.bracketMatching(),
  cm.closeBrackets(),
  cm.indentUnit.of('  '),
  cm.highlightSpecialChars(),
  cm.search({ top: true }),
  modes[mode],
];
