// One object: its code, data, log and versions. Beside them is a panel to try it.
import { html, signal, useEffect, useRef } from '../lib/preact.js';
import { ask, object } from './api.js';
import { go, pageOf, params } from './route.js';
import { drafts, keepDraft } from './drafts.js';
import { byID, errorsOf, isFailing, problemsByID } from './store.js';
import { Name, number } from './words.js';
import { Empty, Icon, Failure, Menu, Waiting, later, say, sure, useIsHere, useLoad } from './ui.js';
import { Handle } from './resize.js';
import { tryOpen } from './try.js';

// The parts of an object, by their place in the address.
const parts = {
  '': ['Code', later(() => import('./code.js'), 'Code')],
  calls: ['Calls', later(() => import('./calls.js'), 'Calls')],
  state: ['State', later(() => import('./state.js'), 'State')],
  files: ['Files', later(() => import('./files.js'), 'Files')],
  log: ['Log', later(() => import('./log.js'), 'Log')],
  jobs: ['Jobs', later(() => import('./jobs.js'), 'Jobs')],
  versions: ['Versions', later(() => import('./versions.js'), 'Versions')],
};
const Try = later(() => import('./panel.js'), 'Try');
const ofModules = ['', 'log', 'versions']; // a module has no data and answers no calls

// On a phone the panel takes the place of the other parts.
const phone = matchMedia('(max-width: 760px)');
const isPhone = signal(phone.matches);
phone.addEventListener('change', () => (isPhone.value = phone.matches));
const showParts = () => isPhone.value && (tryOpen.value = false);

export function ObjectPage({ id, tab, rest }) {
  const [meta, error, again] = useLoad(() => ask(object(id)).then(a => a.metadata), [id]);
  const version = byID.value.get(id)?.version; // the description changes with it
  const known = meta?.source_version || 0;
  useEffect(() => {
    if ((meta || error) && version !== known) again();
  }, [version, known]); // it may have changed while the description was read
  const fresh = error?.code === 'not_found';
  if (!meta && !error) return html`<div class="page"><${Waiting} /></div>`;
  if (!meta && !fresh) return html`<div class="page"><${Failure} error=${error} again=${again} /></div>`;
  if (meta && fresh && tab)
    return html`<div class="page"><${Empty} title="Somebody has deleted ${id}, or its file">
      <p><a href=${pageOf.object(id)}>Write it anew</a></p>
    <//></div>`;

  const path = meta?.source_path || params.value.get('path') || drafts.value[id]?.path || id + '.lua';
  const isModule = path.startsWith('lib/');
  const names = fresh ? [''] : isModule ? ofModules : Object.keys(parts);
  const at = names.includes(tab) ? tab : '';
  const [, Part] = parts[at];
  const tries = tryOpen.value && !isModule;
  return html`<div class="object ${tries ? '' : 'alone'}">
    <header>
      <div class="title">
        <h1><${Name} id=${id} path=${path} /></h1>
        <p>${fresh ? 'There is no such object yet. It begins when you save this script.' : meta.description}</p>
      </div>
      <${Actions} id=${id} meta=${fresh ? null : meta} isModule=${isModule} />
      <nav class="tabs" aria-label="Parts of the object">
        ${names.map(name => html`<${Tab} key=${name} id=${id} name=${name} isHere=${name === at && !(tries && isPhone.value)} />`)}
      </nav>
    </header>
    <div class="part" hidden=${tries && isPhone.value}>
      ${meta?.source_error && html`<${SourceError} id=${id} error=${meta.source_error} />`}
      <${Part} id=${id} rest=${rest} path=${path} fresh=${fresh} meta=${meta} onSaved=${again} />
    </div>
    ${tries && html`<${Handle} panel="try" label="Width of the panel" right /><div class="beside" onClick=${e => e.target.closest('a') && showParts()}><${Try} id=${id} meta=${meta} /></div>`}
  </div>`;
}

// Tab links to a part of the object, and turns red if that part has a problem.
function Tab({ id, name, isHere }) {
  const problems = problemsByID.value.get(id) || [];
  const errors = name === 'calls' && isFailing(id) && errorsOf.value.get(id);
  const problem = problems.find(r => r.kind === { jobs: 'jobs', log: 'email' }[name]);
  const link = useRef();
  useEffect(() => isHere && link.current.scrollIntoView({ block: 'nearest', inline: 'nearest' }), [isHere]); // on a phone they scroll
  return html`<a ref=${link} href=${pageOf.object(id, name)} aria-current=${isHere ? 'page' : null} onClick=${showParts}>
    ${parts[name][0]}
    ${errors > 0 && html`<b title="${errors} errors in the last hour">${number(errors)}</b>`}
    ${problem && html`<b title=${problem.message}>!</b>`}
  </a>`;
}

// Actions are what one can do with the object as a whole. A new object has no meta.
function Actions({ id, meta, isModule }) {
  const isHere = useIsHere();
  const remove = async () => {
    const all = isModule
      ? 'Its file and versions are deleted permanently. Scripts that use it go on with its last version.'
      : 'Its script, state, files, log and versions are deleted permanently. Export it first if you may need them.';
    if (!(await sure(`Delete ${id}?`, all, 'Delete'))) return;
    try {
      await ask(object(id), { method: 'DELETE', headers: { 'If-Match': `"${meta.hash}"` } });
      keepDraft(id, null);
      say(`${id} is deleted`);
      if (isHere.current) go(pageOf.overview);
    } catch (error) {
      say(error.message, { bad: true });
    }
  };
  return html`<div class="row">
    ${meta?.methods.includes('GET') && html`<a class="button" href=${pageOf.site(id)} target="_blank" rel="noopener"><${Icon} is="open" />Open</a>`}
    ${!isModule && html`<button aria-pressed=${tryOpen.value} onClick=${() => (tryOpen.value = !tryOpen.value)}><${Icon} is="side" />Try it</button>`}
    ${
      meta &&
      html`<${Menu} label="More">
      ${!isModule && html`<a class="button" href=${object(id, '/export')} download="${id}.tar">Export with all data</a>`}
      <button class="danger" onClick=${remove}>Delete …</button>
    <//>`
    }
  </div>`;
}

// Advice for each kind of source error.
const remedies = {
  refused: () => 'Mend the file, or save the script here: that replaces the file.',
  conflict: (id, file) =>
    `Put what is new here into the file and run "station save ${id} scripts/${file}", or remove the file: the station writes the newest version there.`,
  pending: () => 'The station tries again.',
  behind: () => 'Let the station write that file: it tries again at its next start.',
};

function SourceError({ id, error: { kind, file, line, message, serving_version: version } }) {
  const place = file && `scripts/${file}${line ? `, line ${line}` : ''}: `;
  return html`<div class="banner" role="alert">
    <b>${place}${message}.</b> ${version ? `Version ${version} answers calls meanwhile.` : 'No version answers calls.'} ${remedies[kind]?.(id, file)}
  </div>`;
}
