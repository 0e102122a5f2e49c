// What a request of an object can look like: its methods, its paths, and the fields that a handler reads.
import { dictionary } from './ui.js';

const verbs = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE'];
const handler = /^function (GET|POST|PUT|PATCH|DELETE)\s*\(/gm;
const route = /\broute\(\s*["']([A-Z]+) ([^"'\s]+)["']/g;

// methodsOf gives the methods of an object, with those that only its draft has.
export function methodsOf(meta, draft = '') {
  const found = new Set([...(meta?.methods || []), ...(meta?.routes || []).map(r => r.split(' ')[0])]);
  for (const [, name] of [...draft.matchAll(handler), ...draft.matchAll(route)]) found.add(name);
  return verbs.filter(name => found.has(name));
}

// firstOf gives the method to begin with: one that answers at "/", if there is any.
export const firstOf = (meta, draft) => verbs.find(name => meta?.methods?.includes(name)) || methodsOf(meta, draft)[0] || 'GET';

// pathsOf gives the paths at which an object has routes for a method.
export function pathsOf(meta, draft = '', method) {
  const routes = [...(meta?.routes || []), ...[...draft.matchAll(route)].map(([, verb, path]) => `${verb} ${path}`)];
  return [...new Set(routes.filter(r => r.startsWith(method + ' ')).map(r => r.slice(method.length + 1)))];
}

const literally = text => text.replace(/[^\w\s]/g, '\\$&');

// fits says whether a path is one of those that a pattern such as /items/{id} stands for.
function fits(pattern, path) {
  const parts = pattern
    .split(/(\{[^}]*\})/)
    .map(part => (!part.startsWith('{') ? literally(part) : part.endsWith('...}') ? '.*' : '[^/]+'));
  return pattern === path || new RegExp(`^${parts.join('')}$`).test(path);
}

// handlerOf gives the name of the first parameter and the text of the function that answers a method at a path.
function handlerOf(source, method, path) {
  const pattern = pathsOf(null, source, method).find(p => fits(p, path));
  if (!pattern && path !== '/') return [];
  const begins = pattern ? `route\\(\\s*["']${method} ${literally(pattern)}["']\\s*,\\s*function` : `^function ${method}`;
  const found = source.match(new RegExp(`${begins}\\s*\\(\\s*(\\w+)[^)]*\\)(.*\\bend\\)?$|[\\s\\S]*?^end)`, 'm'));
  return found ? found.slice(1) : [];
}

// fieldsOf gives an object with the fields that a handler reads of its request, also within tables. It only looks at the text: what it misses,
// the user writes.
export function fieldsOf(source = '', method, address) {
  const path = address.split('?')[0];
  const [parameter, body] = handlerOf(source, method, path);
  const fields = parameter ? readOf(body, parameter, 0) : {};
  for (const [, name] of path.matchAll(/\{(\w+)/g)) delete fields[name]; // the path has them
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
