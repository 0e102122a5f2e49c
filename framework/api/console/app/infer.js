// Infers an object's methods, paths and request fields from its source.
import { dictionary } from './ui.js';

const verbs = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE'];
const handler = /^function (GET|POST|PUT|PATCH|DELETE)\s*\(/gm;
const route = /\broute\(\s*["']([A-Z]+) ([^"'\s]+)["']/g;

// methodsOf returns an object's methods, including any that its draft adds.
export function methodsOf(meta, draft = '') {
  const found = new Set([...(meta?.methods || []), ...(meta?.routes || []).map(r => r.split(' ')[0])]);
  for (const [, name] of [...draft.matchAll(handler), ...draft.matchAll(route)]) found.add(name);
  return verbs.filter(name => found.has(name));
}

// firstOf returns the default method, preferring one that handles "/".
export const firstOf = (meta, draft) => verbs.find(name => meta?.methods?.includes(name)) || methodsOf(meta, draft)[0] || 'GET';

export function pathsOf(meta, draft = '', method) {
  const routes = [...(meta?.routes || []), ...[...draft.matchAll(route)].map(([, verb, path]) => `${verb} ${path}`)];
  return [...new Set(routes.filter(r => r.startsWith(method + ' ')).map(r => r.slice(method.length + 1)))];
}

const escapeRegExp = text => text.replace(/[^\w\s]/g, '\\$&');

// matches reports whether path matches a route pattern such as /items/{id}.
function matches(pattern, path) {
  const parts = pattern
    .split(/(\{[^}]*\})/)
    .map(part => (!part.startsWith('{') ? escapeRegExp(part) : part.endsWith('...}') ? '.*' : '[^/]+'));
  return pattern === path || new RegExp(`^${parts.join('')}$`).test(path);
}

// handlerOf returns the matching handler's first parameter name and its body.
function handlerOf(source, method, path) {
  const pattern = pathsOf(null, source, method).find(p => matches(p, path));
  if (!pattern && path !== '/') return [];
  const start = pattern ? `route\\(\\s*["']${method} ${escapeRegExp(pattern)}["']\\s*,\\s*function` : `^function ${method}`;
  const found = source.match(new RegExp(`${start}\\s*\\(\\s*(\\w+)[^)]*\\)(.*\\bend\\)?$|[\\s\\S]*?^end)`, 'm'));
  return found ? found.slice(1) : [];
}

// fieldsOf returns the request fields that a handler reads, including nested fields. It uses pattern matching, so the list may
// be incomplete.
export function fieldsOf(source = '', method, address) {
  const path = address.split('?')[0];
  const [parameter, body] = handlerOf(source, method, path);
  const fields = parameter ? readOf(body, parameter, 0) : {};
  for (const [, name] of path.matchAll(/\{(\w+)/g)) delete fields[name]; // path parameters
  return fields;
}

function readOf(body, name, depth) {
  const fields = dictionary();
  for (const [, field] of body.matchAll(
    new RegExp(`(?<![\\w.])${name.replaceAll('.', '\\.')}\\.([a-z_]\\w*)(?!\\w*\\s*[({"])`, 'g'),
  )) {
    if (field in fields) continue;
    const alias = body.match(new RegExp(`local (\\w+) = ${name.replaceAll('.', '\\.')}\\.${field}\\s*(?:\\n|$)`))?.[1];
    const within =
      depth < 3 ? { ...readOf(body, `${name}.${field}`, depth + 1), ...(alias && readOf(body, alias, depth + 1)) } : {};
    fields[field] = Object.keys(within).length ? within : '';
  }
  return fields;
}
