// A file, as far as it can be shown without running anything in it.
import { html } from '../lib/preact.js';
import { Refusal, ask } from './api.js';
import { useListing } from './listing.js';
import { Failure, Raster, Waiting, isRaster, say, sure, useIsHere, useLoad } from './ui.js';
import { address, find } from './upload.js';
import { Time, bytes } from './words.js';

const mostText = 64 << 10; // bytes that are shown

async function get(id, file, headers) {
  const answer = await fetch(address(id, file.name), { headers });
  if (!answer.ok) throw new Refusal(answer.status, null, `The station answered ${answer.status}.`);
  return answer;
}

// textOf gives the beginning of a file, or null if it is no text.
async function textOf(id, file) {
  if (!file.size) return '';
  const answer = await get(id, file, { Range: `bytes=0-${mostText - 1}` });
  const start = await answer.arrayBuffer();
  try {
    const text = new TextDecoder('utf-8', { fatal: !file.type.startsWith('text/') }).decode(start, { stream: true }); // it may end within a letter
    return text.includes('\0') ? null : text;
  } catch {
    return null;
  }
}

function Text({ id, file }) {
  const [text, error] = useLoad(() => textOf(id, file).then(text => ({ text })), []);
  if (error) return html`<${Failure} error=${error} />`;
  if (!text) return html`<${Waiting} />`;
  if (text.text === null) return html`<p class="quiet">There is no preview of ${file.type}.</p>`;
  return html`<pre tabindex="0">${text.text}</pre>
    ${file.size > mostText && html`<p class="quiet">These are the first ${bytes(mostText)} of ${bytes(file.size)}.</p>`}`;
}

// Image shows the bytes that the station has now: by its address, the browser would show those that it has seen.
function Image({ id, file }) {
  const [image, error] = useLoad(() => get(id, file).then(answer => answer.blob()), []);
  if (error) return html`<${Failure} error=${error} />`;
  return image ? html`<${Raster} content=${image} type=${file.type} alt=${file.name} />` : html`<${Waiting} />`;
}

export function Preview({ id, name, onClose }) {
  const concerns = event => (event.files || []).filter(f => f.object_id === id && f.name === name).map(f => f.name);
  const isHere = useIsHere();
  const found = useListing(id, async () => ({ file: await find(id, name) }), concerns, []);
  if (!found.round) return found.error ? html`<${Failure} error=${found.error} again=${found.again} />` : html`<${Waiting} />`;
  const { file } = found;
  const remove = async () => {
    if (!(await sure(`Delete ${name}?`, 'Nobody can bring it back.', 'Delete the file'))) return;
    try {
      await ask(address(id, name), { method: 'DELETE', headers: { 'If-Match': `"${file.hash}"` } });
      if (isHere.current) onClose();
    } catch (error) {
      say(error.message, { bad: true });
    }
  };
  const onKey = event => event.key === 'Escape' && onClose();
  return html`<div class="preview" onKeyDown=${onKey}>
    <header class="row"><h2>${name}</h2><button class="plain" aria-label="Close" onClick=${onClose}>×</button></header>
    ${!file && html`<p class="quiet">There is no such file.</p>`}
    ${
      file &&
      html`<p class="quiet">${bytes(file.size)} · ${file.type} · <${Time} t=${file.time} /></p>
        <div class="row">
          <a class="button" href=${address(id, name)} download=${name.split('/').at(-1)}>Download</a>
          <button class="danger" onClick=${remove}>Delete</button>
        </div>
        ${isRaster(file.type) ? html`<${Image} key=${file.hash} id=${id} file=${file} />` : html`<${Text} key=${file.hash} id=${id} file=${file} />`}`
    }
  </div>`;
}
