// Tails a log. Streamed and fetched entries are merged by entry_id, so a reconnect causes no gaps or duplicates.
import { signal, batch } from '../lib/preact.js';
import { apiFetch, object as objectURL, query } from './api.js';
import { follow } from './live.js';

const page = 200; // entries per request
export const max = 500; // entries shown or held, unless the user loads older ones

const numbers = new Intl.Collator('en', { numeric: true });

function newestFirst(a, b) {
  if (a.timestamp === b.timestamp) return numbers.compare(b.entry_id, a.entry_id);
  return a.timestamp < b.timestamp ? 1 : -1;
}

// join merges two lists of entries, newest first, without duplicates.
export function join(list, others) {
  const known = new Set(list.map(e => e.entry_id));
  return [...list, ...others.filter(e => !known.has(e.entry_id))].sort(newestFirst);
}

// Tail follows the log of one object or all objects until end is called. filter holds the log query parameters. New entries are
// held back while reading() returns true.
export class Tail {
  list = signal(null); // visible entries, newest first
  held = signal([]); // entries held back
  overflowed = signal(false); // too many held entries, so a reload is needed
  older = signal(false); // whether older entries exist
  note = signal(''); // what the search omits
  error = signal(null);

  #cursor; // for older entries; null if list was trimmed
  #missing; // start time of the gap to fetch, or '' for the newest entries
  #round; // identifies the current fetch
  #end = new AbortController();

  constructor({ object, filter, reading }) {
    this.path = object ? objectURL(object, '/logs?') : '/api/logs?';
    this.filter = filter;
    this.reading = reading;
    const onEvent = event => {
      if (event.reset) this.#read(event.since);
      this.add((event.logs || []).filter(e => !object || e.object_id === object));
    };
    this.unfollow = follow(onEvent, { objects: object ? [object] : [], logs: filter });
  }

  end() {
    this.unfollow();
    this.#end.abort();
  }

  // show reveals the held entries.
  show() {
    if (this.overflowed.value) this.#read();
    else this.#put();
  }

  // more loads older entries.
  async more() {
    const round = this.#round;
    const size = this.list.value.length;
    // Without a cursor, start at the last entry's millisecond, inclusive.
    const until = () => new Date(Date.parse(this.list.value.at(-1).timestamp) + 1).toISOString();
    let response = await this.#fetch(this.#cursor ? { cursor: this.#cursor } : { until: until() });
    while (round === this.#round) {
      batch(() => {
        this.list.value = join(this.list.value, response.logs);
        this.#before(response.next_cursor);
      });
      if (!response.next_cursor || this.list.value.length > size) return;
      response = await this.#fetch({ cursor: response.next_cursor });
    }
  }

  async #fetch(fields) {
    const response = await apiFetch(this.path + query({ ...this.filter, limit: page, ...fields }), { signal: this.#end.signal });
    this.note.value = response.note;
    return response;
  }

  #before(cursor) {
    this.#cursor = cursor;
    this.older.value = cursor !== undefined;
  }

  // add holds new entries, then shows all held entries unless the user is reading.
  add(entries = []) {
    batch(() => {
      if (entries.length) this.#hold(entries);
      if (this.#missing === undefined && !this.reading() && (this.overflowed.value || this.held.value.length)) this.show();
    });
  }

  #hold(entries) {
    const shown = new Set(this.list.value?.map(e => e.entry_id));
    const fresh = entries.filter(e => !shown.has(e.entry_id));
    const held = join(this.held.value, fresh);
    if (held.length > max) this.overflowed.value = true;
    this.held.value = held.slice(0, max);
  }

  #put() {
    const list = join(this.list.value, this.held.value);
    batch(() => {
      this.held.value = [];
      this.list.value = list.slice(0, max);
      if (list.length > max) this.#before(null);
    });
  }

  // #read fetches the newest entries or, once the list is loaded, entries since the given time.
  async #read(since = '') {
    if (!this.list.value) since = '';
    if (this.#missing === undefined || since < this.#missing) this.#missing = since; // '' sorts before any time
    const round = (this.#round = {});
    if (!this.#missing) batch(() => ([this.held.value, this.overflowed.value] = [[], false]));
    try {
      const response = await this.#newest(this.#missing);
      if (round === this.#round) batch(() => this.#merge(response));
    } catch (error) {
      if (error.name === 'AbortError' || round !== this.#round) return;
      if ([0, 429, 503, 504].includes(error.status)) {
        setTimeout(() => round === this.#round && !this.#end.signal.aborted && this.#read(this.#missing), 1000);
        return; // the station is starting or busy
      }
      this.unfollow(); // the stream would reject this filter too
      this.error.value = error;
    }
  }

  // The station limits the time spent on each page, so a page can be empty and still have a cursor.
  async #newest(since) {
    let response = await this.#fetch({ since });
    while (!response.logs.length && response.next_cursor) response = await this.#fetch({ since, cursor: response.next_cursor });
    return response;
  }

  #merge({ logs, next_cursor }) {
    const all = !this.#missing;
    this.#missing = undefined;
    if (all) {
      this.list.value = logs;
      this.#before(next_cursor);
    } else if (next_cursor) this.overflowed.value = true;
    this.add(all ? [] : logs);
  }
}
