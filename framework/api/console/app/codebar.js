// What stands above the script: its files, how it is, and what one can do with it.
import { html } from '../lib/preact.js';
import { pageOf } from './route.js';
import { author } from './source.js';
import { Key, idOf } from './words.js';

export function Bar(props) {
  const { path, fresh, source, mistake, showsChanges, isTesting } = props;
  const { live, isEdited, isSaving } = source;
  const state = !live.version ? 'not live yet' : isEdited ? `changed since version ${live.version}` : `version ${live.version}`;
  return html`<div class="bar">
    <${FileNames} path=${path} names=${props.names} file=${props.file} choose=${props.choose} />
    <small>${state}</small>
    <span class="grow" />
    <span role="status">
      ${mistake && html`<button class="link err" onClick=${() => props.jump(mistake.line)}>Mistake in line ${mistake.line}</button>`}
    </span>
    ${
      isEdited &&
      !fresh &&
      html`<button class="plain" aria-pressed=${showsChanges} onClick=${props.toggleChanges}>Changes</button>
      <button class="plain" onClick=${props.discard}>Discard</button>`
    }
    <button onClick=${props.test} aria-disabled=${isTesting}>Run tests</button>
    <button class="main" onClick=${props.save} aria-disabled=${!isEdited || isSaving}>Save <${Key} k="S" /></button>
  </div>`;
}

// FileNames shows the script's file, and those that it embeds. Those in lib belong to all scripts, and have a page of their own.
function FileNames({ path, names, file, choose }) {
  if (!names.length) return html`<span class="what">scripts/${path}</span>`;
  const own = names.filter(name => !name.startsWith('lib/'));
  const shared = names.filter(name => name.startsWith('lib/'));
  const button = name =>
    html`<button key=${name} class="plain" aria-pressed=${file === name} onClick=${() => choose(name)}>${name || path}</button>`;
  return html`<nav class="names" aria-label="Files of the script">
    ${[null, ...own].map(button)}
    ${shared.map(name => html`<a key=${name} class="button" href=${pageOf.object(idOf(name))}>${name}</a>`)}
  </nav>`;
}

// Conflict asks what to do if somebody else has saved a version.
export const Conflict = ({ version, compare, saveOver, discard }) =>
  html`<div class="banner row" role="alert">
    <span>Version ${version} was saved while you were editing.</span><span class="grow" />
    <button onClick=${compare}>Compare</button>
    <button onClick=${saveOver}>Save mine over it</button>
    <button onClick=${discard}>Take theirs</button>
  </div>`;

// Message is what the list of versions will say of the next one.
export function Message({ message, write, save }) {
  const submit = event => {
    event.preventDefault();
    save();
  };
  const field = (label, value, onInput, maxlength) =>
    html`<input aria-label=${label} placeholder=${label} value=${value} onInput=${event => onInput(event.target.value)} maxlength=${maxlength} />`;
  return html`<form class="note row" onSubmit=${submit}>
    ${field('What did you change?', message, write, 1000)} ${field('Your name', author.value, value => (author.value = value), 60)}
    <button hidden>Save</button>
  </form>`;
}
