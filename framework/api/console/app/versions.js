// What ran before, what each version changed, and the way back.
import { html, useEffect, useState } from '../lib/preact.js';
import { ask, object } from './api.js';
import { pageOf } from './route.js';
import { byID } from './store.js';
import { rollBack } from './source.js';
import { Changes } from './diff.js';
import { Failure, Waiting, say, useLoad } from './ui.js';
import { Time } from './words.js';

const page = 50;
const nothing = { text: '', files: {} };

// useVersions gives the newest versions, and a function that reads older ones if there are any.
function useVersions(id, live) {
  const [newest, error, again] = useLoad(() => ask(object(id, '/versions', { limit: page })), [id, live]);
  const [older, setOlder] = useState(null); // the answer, with all pages that were read
  useEffect(() => setOlder(null), [newest]);
  const cursor = (older || newest)?.next_cursor;
  const more = async () => {
    const next = await ask(object(id, '/versions', { limit: page, cursor }));
    setOlder({ ...next, versions: [...(older?.versions || []), ...next.versions] });
  };
  return { list: newest && [...newest.versions, ...(older?.versions || [])], error, again, more: cursor && more };
}

// textOf gives the script of a version, and the files that it embeds.
async function textOf(id, number) {
  if (!number) return nothing;
  const { version } = await ask(object(id, '/versions/' + encodeURIComponent(number)));
  return { text: version.content, files: version.files || {} };
}

export function Versions({ id, path, rest, meta }) {
  const live = byID.value.get(id)?.version || meta.source_version;
  const { list, error, again, more } = useVersions(id, live);
  const [since, setSince] = useState(false); // shows what has changed since the version, in place of what it changed
  if (!list) return error ? html`<${Failure} error=${error} again=${again} />` : html`<${Waiting} />`;
  const chosen = Number(rest) || list[0]?.version_id;
  const isOld = chosen < live;
  const before = list.find(v => v.version_id < chosen)?.version_id || 0;
  const pair = since && isOld ? [chosen, live] : [before, chosen];
  return html`<div class="versions">
    <ol aria-label="Versions">
      ${list.map(v => html`<${Row} key=${v.version_id} id=${id} v=${v} isLive=${v.version_id === live} isChosen=${v.version_id === chosen} />`)}
      ${more && html`<li><button class="plain" onClick=${() => more().catch(e => say(e.message, { bad: true }))}>Older versions</button></li>`}
    </ol>
    <div class="scroll">
      <div class="bar">
        <span>${since && isOld ? `What has changed since version ${chosen}` : before ? `What version ${chosen} changed` : `Version ${chosen} is the first`}</span><span class="grow" />
        ${isOld && html`<button class="plain" aria-pressed=${since} onClick=${() => setSince(!since)}>Compare with the live version</button>`}
        ${isOld && !path.startsWith('lib/') && html`<button onClick=${() => goBack(id, chosen, list[0])}>Go back to version ${chosen}</button>`}
      </div>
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

// Between shows what changed from one version to another.
function Between({ id, path, pair: [from, to] }) {
  const [texts, error, again] = useLoad(() => Promise.all([textOf(id, from), textOf(id, to)]), [id, from, to]);
  if (error) return html`<${Failure} error=${error} again=${again} />`;
  if (!texts) return html`<${Waiting} />`;
  return html`<${Changes} path=${path} from=${texts[0]} to=${texts[1]} />`;
}

async function goBack(id, version, newest) {
  try {
    const done = await rollBack(id, version, `"${newest.hash}"`);
    say(done.message, { action: 'Undo', run: async () => say((await rollBack(id, newest.version_id, done.tag)).message) });
  } catch (error) {
    say(error.message, { bad: true });
  }
}
