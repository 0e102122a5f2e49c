// The editor of scripts and of other texts. It lives in a shadow tree: there its styles need no exception of the content policy.
import { html, useEffect, useLayoutEffect, useRef } from '../lib/preact.js';
import { Failure, useLoad } from './ui.js';

// Editor shows a text and tells onInput what somebody makes of it. A new text from outside replaces what is there.
//
//   mode      'lua', 'html', 'json' or 'text'
//   label     its name for screen readers
//   marks     what it says about lines, see marks.js
//   keys      [{ key: 'Mod-s', run }]
//   line      the line that it begins at
//   readOnly  whether nobody can write
//   memory    a name, under which cursor and undo history are kept while the editor is away
//   handle    a ref, which gets focus(), jump(line) and show(line): jump goes to a line, show leaves the cursor where it is
export function Editor(props) {
  const box = useRef();
  const view = useRef();
  const latest = useRef();
  latest.current = props;

  const [module, error, again] = useLoad(() => import('./view.js'), []); // with CodeMirror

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
  // At once: a later effect would put an old text over what was typed meanwhile.
  useLayoutEffect(() => view.current?.replace(props.text), [props.text]);
  useEffect(() => view.current?.mark(props.marks), [JSON.stringify(props.marks)]);
  useEffect(() => {
    if (props.line) view.current?.jump(props.line);
  }, [props.line]);
  return html`<div class="editor" ref=${box} />
    ${error && html`<${Failure} error=${new Error('The station does not answer.')} again=${again} />`}`;
}
