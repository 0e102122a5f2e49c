// The Tenant tab: a tenant's address, its own domain and its mounted instances.
import { html, useState } from '../lib/preact.js';
import { apiFetch, object } from './api.js';
import { Empty, Failure, Loading, useLoad } from './ui.js';
import { Rows } from './instances.js';

export function Tenant({ id }) {
  const [round, setRound] = useState(0);
  const [status, error, reload] = useLoad(() => apiFetch(object(id, '/status')), [id, round]);
  if (error) return html`<${Failure} error=${error} reload=${reload} />`;
  if (!status) return html`<${Loading} />`;
  if (!status.tenant) return html`<${Empty} title="This instance is not a tenant" />`;
  const { url, domain, domain_problem: problem, record_name, record_value, mounted } = status.tenant;
  return html`<div class="tenant scroll">
    <div class="bar">
      ${url && html`<a href=${url} target="_blank" rel="noreferrer">${url}</a>`}
      <span class="grow" />
      <button onClick=${() => setRound(round + 1)}>Refresh</button>
    </div>
    <h2>Own domain</h2>
    <p>${domain ? html`<b>${domain}</b> ${problem ? 'is not served.' : 'is verified.'}` : !problem && 'None.'} ${problem}</p>
    ${domain && html`<p>Required DNS record: <code>${record_name} TXT "${record_value}"</code></p>`}
    ${mounted.map(prefix => {
      const [script, name] = prefix.split(':');
      return html`<h2>Mounted instances of ${script}</h2>
        <${Rows} key=${prefix} id=${script} name=${name} round=${round} empty=${html`<p>None yet.</p>`} />`;
    })}
  </div>`;
}
