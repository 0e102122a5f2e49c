// Search results for the Ctrl-K dialog.
import { pageOf, pages as allPages } from './route.js';
import { objects, modules, modulesByID, byID, truncated, failing, isFailing, errorsOf } from './store.js';
import { count, idOf, isGeneratedID } from './format.js';
import { can, canChange, inScope, me } from './session.js';

const max = 9; // results shown

const pages = [
  ...allPages.filter(page => page.name !== 'objects').map(({ title, to }) => ({ text: title, to })),
  { text: 'Error logs', to: pageOf.logs({ level: 'error,critical' }) },
].map(page => ({ ...page, note: 'page' }));
const parts = ['code', 'calls', 'state', 'history', 'files', 'log', 'jobs', 'versions'];

// matchScore returns 0 for no match, less than 1 for a fuzzy match, and more for a substring match.
function matchScore(text, wanted) {
  const i = text.indexOf(wanted);
  if (i >= 0) return 100 + (i === 0 || /[_ ./-]/.test(text[i - 1]) ? 50 : 0) - Math.min(i, 40) - Math.min(text.length / 10, 40);
  let at = -1;
  for (const letter of wanted) if ((at = text.indexOf(letter, at + 1)) < 0) return 0;
  return 1 / (2 + at);
}

// score rates an object or page by its name, falling back to its description.
function score(one, wanted) {
  if (!one.object_id) return matchScore(one.text.toLowerCase(), wanted);
  const value = matchScore(one.object_id, wanted);
  if (value >= 1) return isFailing(one.object_id) ? value + 5 : value;
  return one.description?.toLowerCase().includes(wanted) ? 1 : value;
}

// best returns the top matches. Fuzzy matches are used only if there are no better ones.
function best(list, wanted, count) {
  const found = [];
  for (const one of list) {
    const value = score(one, wanted);
    if (value > 0) found.push([value, one]);
  }
  found.sort((a, b) => b[0] - a[0]);
  const good = found[0]?.[0] >= 1;
  return found.slice(0, count).flatMap(([value, one]) => (value >= 1 || !good ? [one] : []));
}

function row(one, part) {
  if (!one.object_id) return one;
  const id = one.object_id;
  const errors = isFailing(id) && errorsOf.value.get(id);
  return {
    text: part ? `${id} ${part}` : id,
    note: errors ? count(errors, 'error') : one.description || one.path,
    isError: errors > 0,
    to: pageOf.object(id, part),
  };
}

// find returns results as { text, note, to }.
export function find(text) {
  const wanted = text.trim().toLowerCase();
  const list = [...(objects.value || []), ...modules.value];
  if (!wanted)
    return [...failing.value.slice(0, max).map(id => byID.value.get(id) || { object_id: id }), ...pages].map(one => row(one));
  const rows = [];
  if (isGeneratedID(wanted)) rows.push({ text: 'Logs for this request', note: 'logs', to: pageOf.logs({ request_id: wanted }) });
  const [name, start] = wanted.split(/\s+/); // "orders st" finds the State tab of orders
  const part = start && parts.find(p => p.startsWith(start));
  if (part) rows.push(...best(list, name, 5).map(o => row(o, part)));
  rows.push(...best([...list, ...pages], wanted, max).map(one => row(one)));
  rows.push({ text: `Search logs for “${text.trim()}”`, note: 'logs', to: pageOf.logs({ q: text.trim() }) });
  const fresh = newObject(text);
  if (fresh.to && can('deploy')) rows.push(fresh);
  return rows;
}

// newObject parses a new object's name or path: shop/cart becomes shop_cart in shop/cart.lua. It returns { why } if the name
// cannot be used.
export function newObject(text) {
  const path = text.trim().replace(/\.lua$/, '');
  const id = idOf(path);
  if (!/^[a-z0-9][a-z0-9_.-]*(\/[a-z0-9_.-]+)*$/.test(path) || id.length > 128)
    return { why: 'Use only a–z, 0–9, "_", "." and "-", starting with a letter or digit. Use "/" for folders.' };
  if (!inScope(id)) return { why: `Your login is limited to the objects ${me.only}.` };
  if (byID.value.has(id)) return { why: `An object named ${id} already exists.` };
  if (modulesByID.value.has(id)) return { why: `A module named ${id} already exists.` };
  if (id.startsWith('lib_')) return newModule(id, path);
  return {
    text: truncated.value ? `Open or create object ${id}` : `Create object ${id}`, // a truncated list may omit the ID
    note: `scripts/${path}.lua`,
    to: pageOf.object(id, '', path === id ? {} : { path: path + '.lua' }),
  };
}

// newModule is like newObject, for a name in lib/. A name with a dot is a file for embed.
function newModule(id, name) {
  const path = name.replace(/^lib_/, 'lib/') + (name.includes('.') ? '' : '.lua');
  if (!canChange(path)) return { why: 'A login that is limited to some objects cannot create modules.' };
  return { text: `Create module ${id}`, note: `scripts/${path}`, to: pageOf.object(id, '', { path }) };
}
