// A log as it grows. What the connection brings and what is read from the log are joined by their entry_id: no entry is missing or there
// twice, also if the station was away meanwhile.
import { signal, batch } from '../lib/preact.js';
import { ask, object as addressOf, query } from './api.js';
import { follow } from './live.js';

const page = 200; // entries that are read at once
export const most = 500; // entries that are shown, or that wait, unless somebody asks for older ones

const numbers = new Intl.Collator('en', { numeric: true });

function newestFirst(a, b) {
  if (a.timestamp === b.timestamp) return numbers.compare(b.entry_id, a.entry_id);
  return a.timestamp < b.timestamp ? 1 : -1;
}

// join adds entries to others that are sorted, the newest first.
export function join(list, others) {
  const known = new Set(list.map(e => e.entry_id));
  return [...list, ...others.filter(e => !known.has(e.entry_id))].sort(newestFirst);
}

// Tail follows the log of an object, or of all, until end is called. filter has the parameters that select entries (HTTP.md, "Logs").
// reading says whether somebody reads now: then new entries wait.
export class Tail {
  list = signal(null); // what is shown, the newest first
  held = signal([]); // what waits
  cut = signal(false); // more had to wait than is kept: the log is read anew instead
  older = signal(false); // the log has entries from before those in list
  error = signal(null);

  #cursor; // leads to the entries before list; null if some of list were dropped
  #missing; // what still has to be read: entries since this time, or the newest ones if it is ''
  #round; // of reading it
  #end = new AbortController();

  constructor({ object, filter, reading }) {
    this.path = object ? addressOf(object, '/logs?') : '/api/logs?';
    this.filter = filter;
    this.reading = reading;
    const hear = event => {
      if (event.reset) this.#read(event.since);
      this.add((event.logs || []).filter(e => !object || e.object_id === object));
    };
    this.unfollow = follow(hear, { objects: object ? [object] : [], logs: filter });
  }

  end() {
    this.unfollow();
    this.#end.abort();
  }

  // show has what waits appear.
  show() {
    if (this.cut.value) this.#read();
    else this.#put();
  }

  // more adds older entries.
  async more() {
    const round = this.#round;
    const size = this.list.value.length;
    // Without a cursor it begins with those of the same millisecond as the last one.
    const until = () => new Date(Date.parse(this.list.value.at(-1).timestamp) + 1).toISOString();
    let answer = await this.#ask(this.#cursor ? { cursor: this.#cursor } : { until: until() });
    while (round === this.#round) {
      batch(() => {
        this.list.value = join(this.list.value, answer.logs);
        this.#before(answer.next_cursor);
      });
      if (!answer.next_cursor || this.list.value.length > size) return;
      answer = await this.#ask({ cursor: answer.next_cursor });
    }
  }

  #ask(fields) {
    return ask(this.path + query({ ...this.filter, limit: page, ...fields }), { signal: this.#end.signal });
  }

  #before(cursor) {
    this.#cursor = cursor;
    this.older.value = cursor !== undefined;
  }

  // add takes new entries. Without any, it shows what waits if nobody reads any more.
  add(entries = []) {
    batch(() => {
      if (entries.length) this.#hold(entries);
      if (this.#missing === undefined && !this.reading() && (this.cut.value || this.held.value.length)) this.show();
    });
  }

  #hold(entries) {
    const shown = new Set(this.list.value?.map(e => e.entry_id));
    const fresh = entries.filter(e => !shown.has(e.entry_id));
    const held = join(this.held.value, fresh);
    if (held.length > most) this.cut.value = true;
    this.held.value = held.slice(0, most);
  }

  #put() {
    const list = join(this.list.value, this.held.value);
    batch(() => {
      this.held.value = [];
      this.list.value = list.slice(0, most);
      if (list.length > most) this.#before(null);
    });
  }

  // #read reads the newest entries, or those since a time if others are there already.
  async #read(since = '') {
    if (!this.list.value) since = '';
    if (this.#missing === undefined || since < this.#missing) this.#missing = since; // '' comes before all times
    const round = (this.#round = {});
    if (!this.#missing) batch(() => ([this.held.value, this.cut.value] = [[], false]));
    try {
      const answer = await this.#newest(this.#missing);
      if (round === this.#round) batch(() => this.#take(answer));
    } catch (error) {
      if (error.name === 'AbortError' || round !== this.#round) return;
      if ([0, 429, 503, 504].includes(error.status)) {
        setTimeout(() => round === this.#round && !this.#end.signal.aborted && this.#read(this.#missing), 1000);
        return; // the station starts, or is busy
      }
      this.unfollow(); // it would refuse to follow this, too
      this.error.value = error;
    }
  }

  // A page ends after a while, even if nothing on it fits (HTTP.md, "Logs").
  async #newest(since) {
    let answer = await this.#ask({ since });
    while (!answer.logs.length && answer.next_cursor) answer = await this.#ask({ since, cursor: answer.next_cursor });
    return answer;
  }

  #take({ logs, next_cursor }) {
    const all = !this.#missing;
    this.#missing = undefined;
    if (all) {
      this.list.value = logs;
      this.#before(next_cursor);
    } else if (next_cursor) this.cut.value = true;
    this.add(all ? [] : logs);
  }
}
