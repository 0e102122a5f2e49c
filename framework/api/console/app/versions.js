// The Versions tab: history, diffs and rollback.
import { html, useEffect, useState } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { pageOf } from './route.js';
import { versionOf } from './store.js';
import { rollBack } from './source.js';
import { Changes } from './diff.js';
import { Failure, Loading, toast, useLoad } from './ui.js';
import { Time } from './format.js';
import { can, canChange } from './session.js';

const page = 50;
const emptySource = { text: '', files: {} };

// useVersions returns the latest versions. Call more to load older versions.
function useVersions(id, live) {
  const [newest, error, reload] = useLoad(() => apiFetch(object(id, '/versions', { limit: page })), [id, live]);
  const [older, setOlder] = useState(null); // the last response, with the versions from all older pages
  useEffect(() => setOlder(null), [newest]);
  const cursor = (older || newest)?.next_cursor;
  const more = async () => {
    const next = await apiFetch(object(id, '/versions', { limit: page, cursor }));
    setOlder({ ...next, versions: [...(older?.versions || []), ...next.versions] });
  };
  return { list: newest && [...newest.versions, ...(older?.versions || [])], error, reload, more: cursor && more };
}

async function textOf(id, number) {
  if (!number) return emptySource;
  const { version } = await apiFetch(object(id, '/versions/' + encodeURIComponent(number)));
  return { text: version.content, files: version.files || {} };
}

export function Versions({ id, path, rest, meta }) {
  const live = versionOf(id) || meta.source_version;
  const { list, error, reload, more } = useVersions(id, live);
  const [since, setSince] = useState(false); // compare with the live version instead of the previous one
  if (!list) return error ? html`<${Failure} error=${error} reload=${reload} />` : html`<${Loading} />`;
  const chosen = Number(rest) || list[0]?.version_id;
  const isOld = chosen < live;
  const before = list.find(v => v.version_id < chosen)?.version_id || 0;
  const pair = since && isOld ? [chosen, live] : [before, chosen];
  const ownTitle = before ? `Changes in version ${chosen}` : `Version ${chosen} (initial version)`;
  const canRollBack = isOld && canChange(path);
  const canUndo = can('write') && !path.startsWith('lib/');
  const loadMore = () => more().catch(e => toast(e.message, { isError: true }));
  return html`<div class="versions">
    <ol aria-label="Versions">
      ${list.map(
        v => html`<${Row} key=${v.version_id} id=${id} v=${v}
        isLive=${v.version_id === live} isChosen=${v.version_id === chosen} />`,
      )}
      ${more && html`<li><button class="plain" onClick=${loadMore}>Load older versions</button></li>`}
    </ol>
    <div class="scroll">
      <div class="bar">
        <span>${since && isOld ? `Changes since version ${chosen}` : ownTitle}</span><span class="grow" />
        ${isOld && html`<button class="plain" aria-pressed=${since} onClick=${() => setSince(!since)}>Compare with live</button>`}
        ${canUndo && html`<a class="button" href=${pageOf.undo(id, { version: chosen })}>Undo its data changes…</a>`}
        ${canRollBack && html`<button onClick=${() => rollBackTo(id, chosen, list[0])}>Roll back to version ${chosen}</button>`}
      </div>
      <${Modules} used=${list.find(v => v.version_id === chosen)?.modules} />
      <${Between} key=${pair.join()} id=${id} path=${path} pair=${pair} />
    </div>
  </div>`;
}

const Row = ({ id, v, isLive, isChosen }) =>
  html`<li>
    <a href=${pageOf.object(id, 'versions') + '/' + v.version_id} aria-current=${isChosen ? 'true' : null}>
      <b>${v.version_id}</b>
      <span>${v.message || 'No message'}</span>
      <small>${isLive && html`<em>live</em> `}<${Time} t=${v.timestamp} />${v.author && ` by ${v.author}`}</small>
    </a>
  </li>`;

// Modules links to the module versions that a version runs with.
function Modules({ used }) {
  const link = ([module, version], i) =>
    html`${i > 0 && ', '}<a href="${pageOf.object(module, 'versions')}/${version}">${module} version ${version}</a>`;
  return used && html`<div class="bar"><small>Runs with ${Object.entries(used).map(link)}</small></div>`;
}

function Between({ id, path, pair: [from, to] }) {
  const [texts, error, reload] = useLoad(() => Promise.all([textOf(id, from), textOf(id, to)]), [id, from, to]);
  if (error) return html`<${Failure} error=${error} reload=${reload} />`;
  if (!texts) return html`<${Loading} />`;
  return html`<${Changes} path=${path} from=${texts[0]} to=${texts[1]} />`;
}

async function rollBackTo(id, version, newest) {
  try {
    const done = await rollBack(id, version, `"${newest.hash}"`);
    const reverse = async () => toast((await rollBack(id, newest.version_id, done.tag)).message);
    toast(done.message, done.unchanged ? {} : { action: 'Reverse', run: reverse });
  } catch (error) {
    toast(error.message, { isError: true });
  }
}
