// Lets the user supply the response to a request that a dry run is waiting for.
import { html, useState } from '../lib/preact.js';
import { count } from './words.js';
import { Request } from './answer.js';

export function Reply({ asks, onReply }) {
  const [status, setStatus] = useState('200');
  const [body, setBody] = useState('{}');
  const answer = event => {
    event.preventDefault();
    onReply({ status: Number(status), body });
  };
  const onKey = event => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) answer(event);
  };
  return html`<form class="reply" onSubmit=${answer} onKeyDown=${onKey}>
    <h2>The script waits for another server</h2>
    <${Request} request=${asks} />
    <p class="quiet">A dry run sends nothing. What would the server respond?</p>
    <label>Status <input inputmode="numeric" pattern="[1-5][0-9][0-9]" required value=${status} onInput=${e => setStatus(e.target.value)} /></label>
    <textarea aria-label="Answer of the server" rows="3" spellcheck="false" value=${body} onInput=${e => setBody(e.target.value)} />
    <div class="row">
      <button class="main">Go on</button>
      <button type="button" onClick=${() => onReply({ error: 'the server does not answer' })}>No answer</button>
    </div>
  </form>`;
}

export const Replies = ({ replies, onForget }) =>
  html`<p class="quiet note">
    ${count(replies.length, 'reply', 'replies')} of other servers by you. <button class="link" onClick=${onForget}>Forget</button>
  </p>`;
