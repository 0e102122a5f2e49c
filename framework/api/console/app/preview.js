// Previews a file without running any of its content.
import { html } from '../lib/preact.js';
import { ApiError, apiFetch } from './api.js';
import { useListing } from './listing.js';
import { Failure, Raster, Loading, isRaster, toast, confirmAction, useIsMounted, useLoad } from './ui.js';
import { fileURL, find } from './upload.js';
import { Time, bytes } from './format.js';
import { can } from './session.js';

const maxText = 64 << 10; // bytes

async function get(id, file, headers) {
  const response = await fetch(fileURL(id, file.name), { headers });
  if (!response.ok) throw new ApiError(response.status, null, `Request failed with status ${response.status}.`);
  return response;
}

// textOf returns the start of a file, or null if it is binary.
async function textOf(id, file) {
  if (!file.size) return '';
  const response = await get(id, file, { Range: `bytes=0-${maxText - 1}` });
  const start = await response.arrayBuffer();
  try {
    const decoder = new TextDecoder('utf-8', { fatal: !file.type.startsWith('text/') });
    const text = decoder.decode(start, { stream: true }); // the range may end mid-character
    return text.includes('\0') ? null : text;
  } catch {
    return null;
  }
}

function Text({ id, file }) {
  const [text, error] = useLoad(() => textOf(id, file).then(text => ({ text })), []);
  if (error) return html`<${Failure} error=${error} />`;
  if (!text) return html`<${Loading} />`;
  if (text.text === null) return html`<p class="quiet">No preview available for ${file.type}.</p>`;
  return html`<pre tabindex="0">${text.text}</pre>
    ${file.size > maxText && html`<p class="quiet">Showing the first ${bytes(maxText)} of ${bytes(file.size)}.</p>`}`;
}

// Image fetches the file itself, because an img URL could show a stale cached copy.
function Image({ id, file }) {
  const [image, error] = useLoad(() => get(id, file).then(response => response.blob()), []);
  if (error) return html`<${Failure} error=${error} />`;
  return image ? html`<${Raster} content=${image} type=${file.type} alt=${file.name} />` : html`<${Loading} />`;
}

export function Preview({ id, name, onClose }) {
  const affected = event => (event.files || []).filter(f => f.object_id === id && f.name === name).map(f => f.name);
  const isMounted = useIsMounted();
  const found = useListing(id, async () => ({ file: await find(id, name) }), affected, []);
  if (!found.round) return found.error ? html`<${Failure} error=${found.error} reload=${found.reload} />` : html`<${Loading} />`;
  const { file } = found;
  const remove = async () => {
    if (!(await confirmAction(`Delete ${name}?`, 'This cannot be undone.', 'Delete file'))) return;
    try {
      await apiFetch(fileURL(id, name), { method: 'DELETE', headers: { 'If-Match': `"${file.hash}"` } });
      if (isMounted.current) onClose();
    } catch (error) {
      toast(error.message, { isError: true });
    }
  };
  const onKey = event => event.key === 'Escape' && onClose();
  return html`<div class="preview" onKeyDown=${onKey}>
    <header class="row"><h2>${name}</h2><button class="plain" aria-label="Close" onClick=${onClose}>×</button></header>
    ${!file && html`<p class="quiet">File not found.</p>`}
    ${
      file &&
      html`<p class="quiet">${bytes(file.size)} · ${file.type} · <${Time} t=${file.time} /></p>
        <div class="row">
          <a class="button" href=${fileURL(id, name)} download=${name.split('/').at(-1)}>Download</a>
          ${can('write') && html`<button class="danger" onClick=${remove}>Delete</button>`}
        </div>
        <${isRaster(file.type) ? Image : Text} key=${file.hash} id=${id} file=${file} />`
    }
  </div>`;
}
