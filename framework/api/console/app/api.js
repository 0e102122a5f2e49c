// The client for the station's HTTP API.

// ApiError is an error response (docs/reference/errors.md). Its status is 0 if the station is unreachable.
export class ApiError extends Error {
  constructor(status, body, fallback) {
    super(body?.error || fallback);
    Object.assign(this, { status, code: body?.code, line: body?.line, traceback: body?.traceback });
  }
}

// outage.seen is set when a station is unavailable. live.js clears the flag and retries.
export const outage = { seen: false };

// session.js sets hooks.onUnauthorized, which is called for each response with status 401.
export const hooks = { onUnauthorized: null };

// apiFetch returns the response body, parsed if it is JSON. It throws an ApiError for status 400 and above.
export const apiFetch = async (path, options) => (await fetchWithTag(path, options)).body;

// fetchWithTag is like apiFetch, but returns { body, tag }, where tag is the ETag.
// If the response is an event stream, it calls onData with each event.
export async function fetchWithTag(path, { onData, ...options } = {}) {
  let response, text;
  try {
    response = await fetch(path, options);
    text = await (onData && response.ok ? readEvents(response, onData) : response.text());
  } catch (error) {
    if (error.name === 'AbortError') throw error;
    outage.seen = true;
    throw new ApiError(0, null, 'Cannot reach the station.');
  }
  if (response.status === 503) outage.seen = true;
  if (response.status === 401) hooks.onUnauthorized?.();
  const isJSON = response.headers.get('Content-Type')?.startsWith('application/json');
  const body = isJSON ? JSON.parse(text) : text;
  if (!response.ok) throw new ApiError(response.status, body, `Request failed with status ${response.status}.`);
  return { body, tag: response.headers.get('ETag') };
}

async function readEvents(response, onData) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (rest + chunk.value).split('\n');
    rest = lines.pop();
    for (const line of lines) if (line.startsWith('data: ')) onData(JSON.parse(line.slice('data: '.length)));
  }
}

// jsonOptions returns fetch options for a request with a JSON body.
export const jsonOptions = (method, value, headers) => ({
  method,
  headers: { 'Content-Type': 'application/json', ...headers },
  body: value === undefined ? undefined : JSON.stringify(value),
});

export const send = (path, method, value, headers) => apiFetch(path, jsonOptions(method, value, headers));

// query builds a query string, omitting empty values.
export const query = fields => {
  const pairs = Object.entries(fields).flatMap(([name, values]) => [values].flat().map(value => [name, value])); // a list repeats its name
  return new URLSearchParams(pairs.filter(([, v]) => v != null && v !== '')).toString();
};

// object returns the API URL of an object, or of a path below it such as '/state'.
export const object = (id, path = '', fields) =>
  `/api/objects/${encodeURIComponent(id)}${path}${fields ? '?' + query(fields) : ''}`;
