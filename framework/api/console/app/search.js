// What Ctrl-K finds.
import { pageOf } from './route.js';
import { objects, byID, cut, failing, isFailing, errorsOf } from './store.js';
import { count, idOf, isMadeID } from './words.js';

const most = 9; // rows that the dialog shows

const pages = [
  { text: 'Overview', to: pageOf.overview },
  { text: 'Logs', to: pageOf.logs() },
  { text: 'Errors in the logs', to: pageOf.logs({ level: 'error,critical' }) },
  { text: 'Stations', to: pageOf.stations },
].map(page => ({ ...page, note: 'page' }));
const parts = ['code', 'calls', 'state', 'files', 'log', 'jobs', 'versions'];

// fit says how well a text has what is wanted; 0 is not at all. Letters that only come in their order are worth less than 1.
function fit(text, wanted) {
  const i = text.indexOf(wanted);
  if (i >= 0) return 100 + (i === 0 || /[_ ./-]/.test(text[i - 1]) ? 50 : 0) - Math.min(i, 40) - Math.min(text.length / 10, 40);
  let at = -1;
  for (const letter of wanted) if ((at = text.indexOf(letter, at + 1)) < 0) return 0;
  return 1 / (2 + at);
}

// worth says how well an object or a page fits: by its name, or else by its description.
function worth(one, wanted) {
  if (!one.object_id) return fit(one.text.toLowerCase(), wanted);
  const value = fit(one.object_id, wanted);
  if (value >= 1) return isFailing(one.object_id) ? value + 5 : value;
  return one.description?.toLowerCase().includes(wanted) ? 1 : value;
}

// best gives those that fit best. Scattered letters count only where nothing has them side by side.
function best(list, wanted, count) {
  const found = [];
  for (const one of list) {
    const value = worth(one, wanted);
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
    bad: errors > 0,
    to: pageOf.object(id, part === 'code' ? '' : part),
  };
}

// find gives rows with a text, a note and the address that they lead to.
export function find(text) {
  const wanted = text.trim().toLowerCase();
  const list = objects.value || [];
  if (!wanted)
    return [...failing.value.slice(0, most).map(id => byID.value.get(id) || { object_id: id }), ...pages].map(one => row(one));
  const rows = [];
  if (isMadeID(wanted)) rows.push({ text: 'What this request logged', note: 'logs', to: pageOf.logs({ request_id: wanted }) });
  const [name, start] = wanted.split(/\s+/); // "orders st" is the state of orders
  const part = start && parts.find(p => p.startsWith(start));
  if (part) rows.push(...best(list, name, 5).map(o => row(o, part)));
  rows.push(...best([...list, ...pages], wanted, most).map(one => row(one)));
  rows.push({ text: `Search the logs for “${text.trim()}”`, note: 'logs', to: pageOf.logs({ q: text.trim() }) });
  const fresh = newObject(text);
  if (fresh.to) rows.push(fresh);
  return rows;
}

// newObject reads the name of a new object, or the path of its script: shop/cart is the object shop_cart in shop/cart.lua. If there can be
// none, why says so.
export function newObject(text) {
  const path = text.trim().replace(/\.lua$/, '');
  const id = idOf(path);
  if (!/^[a-z0-9][a-z0-9_.-]*(\/[a-z0-9_.-]+)*$/.test(path) || id.length > 128)
    return { why: 'Use a–z, 0–9 and _ . - alone, and begin with a letter or digit. A / puts the script into a folder.' };
  if (byID.value.has(id)) return { why: `There is an object ${id} already.` };
  return {
    text: cut.value ? `Go to the object ${id}, which may be new` : `Write a new object ${id}`, // more than the listed ones exist
    note: `scripts/${path}.lua`,
    to: pageOf.object(id, '', path === id ? {} : { path: path + '.lua' }),
  };
}
