// Meters that show how much of its limits an object uses.
import { html } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { useListing } from './listing.js';
import { bytes, count, number } from './format.js';

// The limits that each tab shows: the setting, the meter's name, and the formats of the used amount and the limit.
const limitsOf = {
  state: [['state', 'State size', bytes, bytes]],
  files: [
    ['file_count', 'Number of files', number, n => count(n, 'file')],
    ['total_file_size', 'Size of all files', bytes, bytes],
  ],
};

// Usage shows the meters for the State or Files tab. It shows nothing while the usage is unknown: the tab itself reports outages.
export function Usage({ id, tab }) {
  const affected = event => (event[tab] || []).filter(change => change.object_id === id).map(() => tab);
  const { usage } = useListing(id, () => apiFetch(object(id, '/status')), affected, [tab]);
  return html`<div class="usage">
    ${limitsOf[tab].map(([setting, name, formatUsed, formatLimit]) => {
      if (!usage?.[setting]) return null;
      const { used, limit } = usage[setting];
      const percent = Math.floor((100 * used) / limit);
      const text = `${formatUsed(used)} of ${formatLimit(limit)}`;
      return html`<span key=${setting} class=${percent >= 95 ? 'bad' : percent >= 80 ? 'warn' : ''}
        title="${name}: ${percent}% of the limit. The setting is limits.${setting}.">
        <span role="meter" aria-label=${name} aria-valuenow=${Math.min(percent, 100)} aria-valuetext=${text}>
          <i style=${{ width: `${Math.min(percent, 100)}%` }} />
        </span>
        ${text}
      </span>`;
    })}
  </div>`;
}
