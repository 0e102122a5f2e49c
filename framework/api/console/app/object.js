// The object page: its tabs and the try panel.
import { html, signal, useEffect, useRef } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { go, pageOf, params } from './route.js';
import { drafts, saveDraft } from './drafts.js';
import { errorsOf, isFailing, modules, modulesByID, problemsByID, summary, versionOf } from './store.js';
import { Name, number } from './format.js';
import { Empty, Icon, Failure, Menu, Loading, lazy, toast, confirmAction, useIsMounted, useLoad } from './ui.js';
import { Handle } from './resize.js';
import { tryOpen } from './try.js';
import { Usage } from './usage.js';
import { can, canChange, inScope, isLocal } from './session.js';

// Tabs, by URL segment.
const tabs = {
  code: ['Code', lazy(() => import('./code.js'), 'Code')],
  instances: ['Instances', lazy(() => import('./instances.js'), 'Instances')],
  tenant: ['Tenant', lazy(() => import('./tenant.js'), 'Tenant')],
  calls: ['Calls', lazy(() => import('./calls.js'), 'Calls')],
  state: ['State', lazy(() => import('./state.js'), 'State')],
  history: ['History', lazy(() => import('./history.js'), 'History')],
  files: ['Files', lazy(() => import('./files.js'), 'Files')],
  log: ['Log', lazy(() => import('./log.js'), 'Log')],
  jobs: ['Jobs', lazy(() => import('./jobs.js'), 'Jobs')],
  versions: ['Versions', lazy(() => import('./versions.js'), 'Versions')],
};
const Try = lazy(() => import('./panel.js'), 'Try');
const allTabs = can('deploy')
  ? Object.keys(tabs).filter(name => name !== 'tenant')
  : ['state', 'instances', 'history', 'files', 'jobs', 'log', 'calls', 'code', 'versions'];
const objectTabs = allTabs.filter(name => name !== 'instances');
const scriptTabs = allTabs.filter(name => name !== 'history' && name !== 'jobs'); // for a script with instances
const instanceTabs = meta => ['state', ...(meta.host || meta.mounts ? ['tenant'] : []), 'history', 'files', 'log', 'jobs'];
const moduleTabs = ['code', 'log', 'versions']; // modules have no data or calls

// On a phone, the try panel replaces the tab's content.
const phone = matchMedia('(max-width: 760px)');
const isPhone = signal(phone.matches);
phone.addEventListener('change', () => (isPhone.value = phone.matches));
const showTabs = () => isPhone.value && (tryOpen.value = false);

// scriptOf returns the script of an instance such as cart:7f3a, or '' for any other object.
const scriptOf = id => id.slice(0, Math.max(id.indexOf(':'), 0));

// usualPath returns the path of a new object or module. In lib/, a name with a dot is a file for embed.
const usualPath = id => id.replace(/^lib_/, 'lib/') + (/^lib_.*\./.test(id) ? '' : '.lua');

export function ObjectPage({ id, tab, rest }) {
  const [meta, error, reload] = useLoad(() => apiFetch(object(id)).then(a => a.metadata), [id]);
  const version = versionOf(id); // a new version may change the metadata
  const known = meta?.source_version || 0;
  useEffect(() => {
    if ((meta || error) && version !== known) reload();
  }, [version, known]); // the version may have changed while the metadata was loading
  const isNew = error?.code === 'not_found';
  if (!meta && !error) return html`<div class="page"><${Loading} /></div>`;
  if (!meta && !isNew) return html`<div class="page"><${Failure} error=${error} reload=${reload} /></div>`;
  const script = scriptOf(id);
  if (isNew && (script || !can('deploy')))
    return html`<div class="page"><${Empty} title="There is no object named ${id}" /></div>`;
  if (meta && isNew && tab)
    return html`<div class="page"><${Empty} title="${id} or its script file was deleted">
      <p><a href=${pageOf.object(id)}>Create it again</a></p>
    <//></div>`;

  const path = meta?.source_path || params.value.get('path') || drafts.value[id]?.path || usualPath(id);
  const isModule = path.startsWith('lib/');
  const names = isNew ? ['code'] : isModule ? moduleTabs : script ? instanceTabs(meta) : meta.instances ? scriptTabs : objectTabs;
  const at = names.includes(tab) ? tab : names[0];
  const [, Part] = tabs[at];
  const migration = problemsByID.value.get(id)?.find(r => r.kind === 'migration');
  const showsTry = tryOpen.value && !isModule && !script;
  const absent = isModule
    ? 'This module does not exist yet. Save it to create it.'
    : 'This object does not exist yet. Save the script to create it.';
  const about = script ? html`An instance of <a href=${pageOf.object(script, 'instances')}>${script}</a>` : meta?.description;
  return html`<div class="object ${showsTry ? '' : 'alone'}">
    <header>
      <div class="title">
        <h1><${Name} id=${id} path=${path} /></h1>
        <p>${isNew ? absent : isModule ? html`<${Users} id=${id} />` : about}</p>
      </div>
      <${Actions} id=${id} meta=${isNew ? null : meta} isModule=${isModule} />
      <nav class="tabs" aria-label="Object sections">
        ${names.map(name => html`<${Tab} key=${name} id=${id} name=${name} isCurrent=${name === at && !(showsTry && isPhone.value)} />`)}
      </nav>
      ${(at === 'state' || at === 'files') && html`<${Usage} key=${id} id=${id} tab=${at} />`}
    </header>
    <div class="part" hidden=${showsTry && isPhone.value}>
      ${meta?.source_error && (can('deploy') || at === 'code') && html`<${SourceError} id=${id} error=${meta.source_error} />`}
      ${!isNew && !isModule && known > 0 && html`<${Condition} key=${id} id=${id} />`}
      ${migration && html`<div class="banner" role="alert"><b>${migration.message}</b> ${migration.advice}</div>`}
      ${at === 'code' && html`<${OlderModules} id=${id} />`}
      <${Part} id=${id} rest=${rest} path=${path} isNew=${isNew} meta=${meta} onSaved=${reload} />
    </div>
    ${
      showsTry &&
      html`<${Handle} panel="try" label="Resize try panel" right />
      <div class="beside" onClick=${e => e.target.closest('a') && showTabs()}><${Try} id=${id} meta=${meta} /></div>`
    }
  </div>`;
}

const conditions = {
  frozen: 'This object is frozen.',
  state_lost: 'This object has lost state.',
  restore_unfinished: 'The restore of this object is unfinished.',
};

// Condition shows why an object refuses writes or may be half restored, and what to do about it.
function Condition({ id }) {
  const problems = summary.value?.problems || [];
  const repairs = problems.filter(problem => problem.kind === 'loss' || problem.kind === 'restore');
  const changes = repairs.map(problem => problem.advice).join();
  const [status, , reload] = useLoad(() => apiFetch(object(id, '/status')), [changes]);
  useEffect(() => {
    if (!status?.remedy) return;
    const timer = setTimeout(reload, 2000); // no event announces the end of a freeze
    return () => clearTimeout(timer);
  }, [status]);
  if (!status?.remedy) return null;
  return html`<div class="banner" role="alert"><b>${conditions[status.condition]}</b> ${status.remedy}</div>`;
}

const maxUsers = 8;

// Users names the objects that use a module.
function Users({ id }) {
  const module = modulesByID.value.get(id);
  if (!module) return null;
  if (!module.user_count) return 'No object uses this module.';
  const link = ({ object_id: user, module_version: version }, i) =>
    html`${i > 0 && ', '}<a href=${pageOf.object(user)}>${user}</a>${version !== module.version && ` (version ${version})`}`;
  const more = module.user_count - maxUsers;
  return html`Used by ${module.users.slice(0, maxUsers).map(link)}${more > 0 && ` and ${number(more)} more`}`;
}

// OlderModules points out the modules that an object does not use in their newest version.
function OlderModules({ id }) {
  const older = modules.value.flatMap(m => {
    const used = m.users.find(user => user.object_id === id)?.module_version;
    return used < m.version ? [{ ...m, used }] : [];
  });
  const link = (m, i) =>
    html`${i > 0 && ', '}<a href="${pageOf.object(m.object_id, 'versions')}/${m.used}">version ${m.used} of ${m.path}</a>`;
  return (
    older.length > 0 &&
    html`<p class="banner">This object runs with ${older.map(link)}. Saving its script switches it to the newest modules.</p>`
  );
}

function Tab({ id, name, isCurrent }) {
  const problems = problemsByID.value.get(id) || [];
  const errors = name === 'calls' && isFailing(id) && errorsOf.value.get(id);
  const problem = problems.find(r => r.kind === { jobs: 'jobs', log: 'email' }[name]);
  const link = useRef();
  // On a phone, the tab may be off screen.
  useEffect(() => isCurrent && link.current.scrollIntoView({ block: 'nearest', inline: 'nearest' }), [isCurrent]);
  return html`<a ref=${link} href=${pageOf.object(id, name)} aria-current=${isCurrent ? 'page' : null} onClick=${showTabs}>
    ${tabs[name][0]}
    ${errors > 0 && html`<b title="${errors} errors in the last hour">${number(errors)}</b>`}
    ${problem && html`<b title=${problem.message}>!</b>`}
  </a>`;
}

// hasSite reports whether the browser can open the object. A login is not valid on sites, so it can open only those with a host name.
const hasSite = meta => !!meta?.methods.includes('GET') && (isLocal() || !!meta.host);

const download = (selector, label) =>
  html`<a class="button" href="/api/backup/${encodeURIComponent(selector)}" download>${label}</a>`;

// meta is null for a new object.
function Actions({ id, meta, isModule }) {
  const isMounted = useIsMounted();
  const script = scriptOf(id);
  const remove = async () => {
    const parts = script ? 'state, history, files and log' : 'script, state, files, log and versions';
    const all = isModule
      ? 'This deletes the module. Scripts that use it will keep running its last version.'
      : `This permanently deletes its ${parts}. Download a backup first if you may need them.`;
    if (!(await confirmAction(`Delete ${id}?`, all, 'Delete'))) return;
    try {
      await apiFetch(object(id), { method: 'DELETE', headers: { 'If-Match': `"${meta.hash}"` } });
      saveDraft(id, null);
      toast(`Deleted ${id}.`);
      if (isMounted.current) go(script ? pageOf.object(script, 'instances') : pageOf.overview);
    } catch (error) {
      toast(error.message, { isError: true });
    }
  };
  return html`<div class="row">
    ${
      hasSite(meta) &&
      !meta.instances &&
      html`<a class="button" href=${pageOf.site(id)} target="_blank" rel="noopener">
      <${Icon} is="open" />Open
    </a>`
    }
    ${
      !isModule &&
      !script &&
      can('deploy') &&
      html`<button aria-pressed=${tryOpen.value} onClick=${() => (tryOpen.value = !tryOpen.value)}>
      <${Icon} is="side" />Try it
    </button>`
    }
    ${
      meta &&
      (isModule ? canChange(meta.source_path) : can('write')) &&
      html`<${Menu} label="More">
      ${!isModule && download(id, 'Download a backup')}
      ${!script && meta.instances && inScope(id + ':*') && download(id + ':*', 'Download a backup of the instances')}
      ${can('deploy') && html`<button class="danger" onClick=${remove}>Delete…</button>`}
    <//>`
    }
  </div>`;
}

const remedies = {
  refused: () => 'Fix the file, or save the script here to replace it.',
  conflict: (id, file) =>
    `Merge the latest version into the file and run "station save ${id} scripts/${file}". ` +
    'Or delete the file, and the station will replace it with the latest version.',
  pending: () => 'The station will retry.',
  behind: () => 'Make the file writable. The station will retry the next time it starts.',
};

function SourceError({ id, error: { kind, file, line, message, serving_version: version } }) {
  const place = file && `scripts/${file}${line ? `, line ${line}` : ''}: `;
  return html`<div class="banner" role="alert">
    <b>${place}${message}.</b> ${version ? `Version ${version} is still live.` : 'No version is live.'}${' '}
    ${remedies[kind]?.(id, file)}
  </div>`;
}
