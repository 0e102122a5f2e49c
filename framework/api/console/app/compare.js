// What differs between two lists, such as the lines of two texts.

const mostSteps = 600; // how many differences are looked for; what comes then counts as one

// differences gives, in their order, the parts where b is not as a: [from and to in a, from and to in b]. to is the first one behind a part.
export function differences(a, b) {
  const inA = new Set(a);
  const inB = new Set(b);
  const places = (list, other) => list.map((value, at) => (other.has(value) ? at : -1)).filter(at => at >= 0);
  const left = places(a, inB); // what is in one list alone differs anyway
  const right = places(b, inA);
  const same = common(
    left.map(at => a[at]),
    right.map(at => b[at]),
  );
  const parts = [];
  let [x, y] = [0, 0];
  for (const [i, j] of [...same.map(([i, j]) => [left[i], right[j]]), [a.length, b.length]]) {
    if (i > x || j > y) parts.push([x, i, y, j]);
    [x, y] = [i + 1, j + 1];
  }
  return parts;
}

// common gives the longest list of pairs of places where both lists have the same. It is the greedy algorithm of Eugene W. Myers,
// "An O(ND) Difference Algorithm and Its Variations" (1986).
function common(a, b) {
  // Diagonal k has the places that are k further in a than in b. reach has how far in a one gets on each with the steps made so far.
  const middle = mostSteps + 1;
  const reach = new Int32Array(2 * middle + 1);
  const earlier = []; // reach before each step, of the diagonals that it looks at
  let best = [0, 0, 0]; // the furthest place, and its step
  for (let step = 0; step <= mostSteps; step++) {
    earlier.push(reach.slice(middle - step - 1, middle + step + 2));
    for (let k = -step; k <= step; k += 2) {
      let x = step && begin(reach, middle + k, k === -step, k === step);
      while (x < a.length && x - k < b.length && a[x] === b[x - k]) x++;
      reach[middle + k] = x;
      const y = x - k;
      if (x > a.length || y > b.length) continue;
      if (x + y >= best[0] + best[1]) best = [x, y, step];
      if (x === a.length && y === b.length) return pairs(earlier, best);
    }
  }
  return pairs(earlier, best);
}

// begin says where in a a step comes to the diagonal at a place of reach: from the one above, or from the one below.
const isDown = (reach, at, lowest, highest) => lowest || (!highest && reach[at - 1] < reach[at + 1]);
const begin = (reach, at, lowest, highest) => (isDown(reach, at, lowest, highest) ? reach[at + 1] : reach[at - 1] + 1);

// pairs goes the way back that led to a place.
function pairs(earlier, [x, y, step]) {
  const found = [];
  for (; step > 0; step--) {
    const k = x - y;
    const place = [earlier[step], k + step + 1, k === -step, k === step];
    const from = begin(...place);
    while (x > from) found.push([--x, --y]);
    if (isDown(...place)) y--;
    else x--;
  }
  while (x > 0) found.push([--x, --y]);
  return found.reverse();
}

export const linesOf = text => (text ? text.replace(/\n$/, '').split('\n') : []);

// movedLines says where each line of a text is in another one, by their numbers. Lines that were changed are missing.
export function movedLines(from, to) {
  const a = linesOf(from);
  const moved = new Map();
  let [x, y] = [0, 0];
  for (const [fromA, toA, , toB] of [...differences(a, linesOf(to)), [a.length]]) {
    while (x < fromA) moved.set(++x, ++y);
    [x, y] = [toA, toB];
  }
  return moved;
}
