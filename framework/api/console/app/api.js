// What the station answers. Every part of the console asks through here.

// Refusal is an error of the API (HTTP.md, "Errors"). Its status is 0 if the station does not answer.
export class Refusal extends Error {
  constructor(status, body, fallback) {
    super(body?.error || fallback);
    Object.assign(this, { status, code: body?.code, line: body?.line, traceback: body?.traceback });
  }
}

// missed says that a station did not answer since live.js has looked.
export const missed = { is: false };

// ask gives the answer's JSON, or its text where it is none. It throws a Refusal for a status from 400 on.
export const ask = async (path, options) => (await exchange(path, options)).body;

// exchange does the same, and gives the ETag, too: { body, tag }.
export async function exchange(path, options = {}) {
  let answer, text;
  try {
    answer = await fetch(path, options);
    text = await answer.text();
  } catch (error) {
    if (error.name === 'AbortError') throw error;
    missed.is = true;
    throw new Refusal(0, null, 'The station does not answer.');
  }
  if (answer.status === 503) missed.is = true;
  const isJSON = answer.headers.get('Content-Type')?.startsWith('application/json');
  const body = isJSON ? JSON.parse(text) : text;
  if (!answer.ok) throw new Refusal(answer.status, body, `The station answered ${answer.status}.`);
  return { body, tag: answer.headers.get('ETag') };
}

// sending gives the options of a request that has a value as JSON.
export const sending = (method, value, headers) => ({
  method,
  headers: { 'Content-Type': 'application/json', ...headers },
  body: value === undefined ? undefined : JSON.stringify(value),
});

// send asks with a value as JSON.
export const send = (path, method, value, headers) => ask(path, sending(method, value, headers));

// query writes the fields that have a value.
export const query = fields => new URLSearchParams(Object.entries(fields).filter(([, v]) => v != null && v !== '')).toString();

// object returns the API URL of an object, or of a path below it such as '/state'.
export const object = (id, path = '', fields) =>
  `/api/objects/${encodeURIComponent(id)}${path}${fields ? '?' + query(fields) : ''}`;
