// Requests that the user has made of an object. The browser keeps the last ones of each, without credentials.
import { keep, kept } from './kept.js';
import { own } from './ui.js';

const most = 8; // of one object
const mostObjects = 50;

const made = new Map(); // by object, newest first; those since the page was loaded are complete

const stored = () => kept('station.requests', {});

export function requestsOf(id) {
  if (!made.has(id)) made.set(id, own(stored(), id) || []);
  return made.get(id);
}

export function remember(id, request) {
  const text = JSON.stringify(request);
  made.set(id, [request, ...requestsOf(id).filter(r => JSON.stringify(r) !== text)].slice(0, most));
  const { [id]: _, ...others } = stored();
  const all = [[id, made.get(id).map(withoutSecrets)], ...Object.entries(others)].slice(0, mostObjects);
  keep('station.requests', Object.fromEntries(all)); // without room the list lasts as long as the page
}

// ---- credentials ----
// In doubt a name is that of one. The station has the same rule for the calls that it keeps.
const inName =
  /passw|passphrase|pwd|secret|token|credential|authori[sz]|authent|cookie|session|signature|csrf|xsrf|card|iban|cv[vc]/i;
const asWord = /(^|[\W_])(pass|keys?|codes?|pw|pin|tan|otp|totp|mfa|auth|bearer|jwt|sid|sig)($|[\W_])/i;
const isSecret = field => inName.test(field) || asWord.test(field.replace(/([a-z])([A-Z])/g, '$1_$2'));

// hide empties what may be a credential, and all within it.
function hide(value, hidden = false) {
  if (Array.isArray(value)) return value.map(v => hide(v, hidden));
  if (typeof value !== 'object' || value === null) return hidden ? '' : value;
  return Object.fromEntries(Object.entries(value).map(([field, v]) => [field, hide(v, hidden || isSecret(field))]));
}

const inPairs = (text, pair) =>
  text.replace(pair, (all, begin, field, between) => (isSecret(field) ? begin + field + between : all));

export function withoutSecrets({ path, headers, type, body, ...others }) {
  return {
    ...others,
    type,
    path: inPairs(path, /([?&])([^=&]*)(=)[^&]*/g),
    headers: inPairs(headers, /(^)([^:\n]*)(: *).*/gm),
    body: type === 'form' ? inPairs(body || '', /(^|&)([^=&\n]*)(=)[^&\n]*/gm) : hideIn(body),
  };
}

function hideIn(body) {
  if (!body) return body;
  try {
    return JSON.stringify(hide(JSON.parse(body)), null, 2);
  } catch {
    return body.split(/\W+/).some(isSecret) ? '' : body; // nobody knows where its value ends
  }
}
