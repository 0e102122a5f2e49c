// The toolbar above the script editor.
import { html } from '../lib/preact.js';
import { pageOf } from './route.js';
import { Key, idOf } from './format.js';
import { inScope } from './session.js';

export function Bar(props) {
  const { path, isNew, source, loadError, showsChanges, isTesting } = props;
  const { live, isEdited, isSaving } = source;
  const state = !live.version ? 'not live yet' : isEdited ? `edited since version ${live.version}` : `version ${live.version}`;
  return html`<div class="bar">
    <${FileNames} path=${path} names=${props.names} file=${props.file} choose=${props.choose} />
    <small>${state}</small>
    <span class="grow" />
    <span role="status">
      ${loadError && html`<button class="link err" onClick=${() => props.jump(loadError.line)}>Error on line ${loadError.line}</button>`}
    </span>
    ${
      isEdited &&
      !isNew &&
      html`<button class="plain" aria-pressed=${showsChanges} onClick=${props.toggleChanges}>Changes</button>
      <button class="plain" onClick=${props.discard}>Discard</button>`
    }
    <button onClick=${props.test} aria-disabled=${isTesting}>Run tests</button>
    <button class="main" onClick=${props.save} aria-disabled=${!isEdited || isSaving}>Save <${Key} k="S" /></button>
  </div>`;
}

// FileNames lists the script and its embedded files. Shared files in lib/ link to separate pages.
function FileNames({ path, names, file, choose }) {
  if (!names.length) return html`<span class="what">scripts/${path}</span>`;
  const own = names.filter(name => !name.startsWith('lib/'));
  const shared = names.filter(name => name.startsWith('lib/') && inScope(idOf(name)));
  const button = name =>
    html`<button key=${name} class="plain" aria-pressed=${file === name} onClick=${() => choose(name)}>${name || path}</button>`;
  return html`<nav class="names" aria-label="Script files">
    ${[null, ...own].map(button)}
    ${shared.map(name => html`<a key=${name} class="button" href=${pageOf.object(idOf(name))}>${name}</a>`)}
  </nav>`;
}

export const Conflict = ({ version, compare, overwriteLive, discard }) =>
  html`<div class="banner row" role="alert">
    <span>Version ${version} was saved while you were editing.</span><span class="grow" />
    <button onClick=${compare}>Compare</button>
    <button onClick=${overwriteLive}>Overwrite</button>
    <button onClick=${discard}>Discard my changes</button>
  </div>`;

// Message is the form for the next version's message.
export function Message({ message, write, save }) {
  const submit = event => {
    event.preventDefault();
    save();
  };
  const label = 'Describe your changes';
  return html`<form class="note row" onSubmit=${submit}>
    <input aria-label=${label} placeholder=${label} value=${message} onInput=${event => write(event.target.value)} maxlength="1000" />
    <button hidden>Save</button>
  </form>`;
}
