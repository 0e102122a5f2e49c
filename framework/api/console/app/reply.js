// Lets the user supply a response to a dry run's outgoing request.
import { html, useState } from '../lib/preact.js';
import { count } from './format.js';
import { Request } from './response.js';

export function Reply({ request, onReply }) {
  const [status, setStatus] = useState('200');
  const [body, setBody] = useState('{}');
  const submit = event => {
    event.preventDefault();
    onReply({ status: Number(status), body });
  };
  const onKey = event => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) submit(event);
  };
  return html`<form class="reply" onSubmit=${submit} onKeyDown=${onKey}>
    <h2>The script is waiting for an HTTP response</h2>
    <${Request} request=${request} />
    <p class="quiet">Dry runs do not send requests. Enter a mock response to continue.</p>
    <label>Status <input inputmode="numeric" pattern="[1-5][0-9][0-9]" required
      value=${status} onInput=${e => setStatus(e.target.value)} /></label>
    <textarea aria-label="Response body" rows="3" spellcheck="false" value=${body} onInput=${e => setBody(e.target.value)} />
    <div class="row">
      <button class="main">Continue</button>
      <button type="button" onClick=${() => onReply({ error: 'the server did not respond' })}>Simulate failure</button>
    </div>
  </form>`;
}

export const Replies = ({ replies, onForget }) =>
  html`<p class="quiet note">
    Using ${count(replies.length, 'mock response')}. <button class="link" onClick=${onForget}>Clear</button>
  </p>`;
