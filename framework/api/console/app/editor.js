// The code editor. It uses a shadow DOM so that its styles comply with the Content Security Policy.
import { html, useEffect, useLayoutEffect, useRef } from '../lib/preact.js';
import { Failure, useLoad } from './ui.js';

// Editor shows text and reports edits to onInput. Changing the text prop replaces the contents.
//
//   mode      'lua', 'html', 'json' or 'text'
//   label     the accessible name
//   marks     line annotations; see marks.js
//   keys      [{ key: 'Mod-s', run }]
//   line      the initial line
//   readOnly  disables editing
//   memory    a key for keeping the cursor and undo history across mounts
//   handle    a ref that receives focus(), jump(line) and show(line); show scrolls without moving the cursor
export function Editor(props) {
  const box = useRef();
  const view = useRef();
  const latest = useRef();
  latest.current = props;

  const [module, error, reload] = useLoad(() => import('./view.js'), []); // also loads CodeMirror

  useEffect(() => {
    if (!module) return undefined;
    view.current = module.open(box.current, latest);
    if (props.handle) props.handle.current = view.current;
    view.current.mark(latest.current.marks);
    if (latest.current.line) view.current.jump(latest.current.line);
    return () => {
      view.current.close();
      view.current = null;
    };
  }, [module]);
  // A deferred effect could overwrite newer typing with stale text.
  useLayoutEffect(() => view.current?.replace(props.text), [props.text]);
  useEffect(() => view.current?.mark(props.marks), [JSON.stringify(props.marks)]);
  useEffect(() => {
    if (props.line) view.current?.jump(props.line);
  }, [props.line]);
  return html`<div class="editor" ref=${box} />
    ${error && html`<${Failure} error=${new Error('Cannot reach the station.')} reload=${reload} />`}`;
}
