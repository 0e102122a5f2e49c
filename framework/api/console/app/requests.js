// Keeps each object's recent requests in browser storage, with credentials redacted.
import { saveLocal, loadLocal } from './storage.js';
import { own } from './ui.js';

const max = 8; // per object
const maxObjects = 50;

const recent = new Map(); // by object ID, newest first; unredacted until the page reloads

const stored = () => loadLocal('station.requests', {});

export function requestsOf(id) {
  if (!recent.has(id)) recent.set(id, own(stored(), id) || []);
  return recent.get(id);
}

export function remember(id, request) {
  const text = JSON.stringify(request);
  recent.set(id, [request, ...requestsOf(id).filter(r => JSON.stringify(r) !== text)].slice(0, max));
  const { [id]: _, ...others } = stored();
  const all = [[id, recent.get(id).map(withoutSecrets)], ...Object.entries(others)].slice(0, maxObjects);
  saveLocal('station.requests', Object.fromEntries(all)); // if storage is full, the list is lost on reload
}

// ---- redaction ----
// When in doubt, treat a field as secret, as the station does in recorded calls.
const inName =
  /passw|passphrase|pwd|secret|token|credential|authori[sz]|authent|cookie|session|signature|csrf|xsrf|card|iban|cv[vc]/i;
const asWord = /(^|[\W_])(pass|keys?|codes?|pw|pin|tan|otp|totp|mfa|auth|bearer|jwt|sid|sig)($|[\W_])/i;
const isSecret = field => inName.test(field) || asWord.test(field.replace(/([a-z])([A-Z])/g, '$1_$2'));

// redact blanks secret fields and everything nested in them.
function redact(value, hidden = false) {
  if (Array.isArray(value)) return value.map(v => redact(v, hidden));
  if (typeof value !== 'object' || value === null) return hidden ? '' : value;
  return Object.fromEntries(Object.entries(value).map(([field, v]) => [field, redact(v, hidden || isSecret(field))]));
}

const inPairs = (text, pair) =>
  text.replace(pair, (all, begin, field, between) => (isSecret(field) ? begin + field + between : all));

function withoutSecrets({ path, headers, type, body, ...others }) {
  return {
    ...others,
    type,
    path: inPairs(path, /([?&])([^=&]*)(=)[^&]*/g),
    headers: inPairs(headers, /(^)([^:\n]*)(: *).*/gm),
    body: type === 'form' ? inPairs(body || '', /(^|&)([^=&\n]*)(=)[^&\n]*/gm) : redactBody(body),
  };
}

function redactBody(body) {
  if (!body) return body;
  try {
    return JSON.stringify(redact(JSON.parse(body)), null, 2);
  } catch {
    return body.split(/\W+/).some(isSecret) ? '' : body; // cannot tell where the secret ends
  }
}
