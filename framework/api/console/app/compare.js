// A diff algorithm for lists, such as lines of text.

const maxSteps = 600; // maximum edit distance; the remainder counts as one change

// differences returns the ranges where a and b differ, in order, as [startA, endA, startB, endB]. Ends are exclusive.
export function differences(a, b) {
  const inA = new Set(a);
  const inB = new Set(b);
  const places = (list, other) => list.map((value, at) => (other.has(value) ? at : -1)).filter(at => at >= 0);
  const left = places(a, inB); // items in only one list can never match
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

// common returns the index pairs of the longest common subsequence, using the greedy algorithm from Eugene W. Myers, "An O(ND)
// Difference Algorithm and Its Variations" (1986).
function common(a, b) {
  // Diagonal k holds the points where x - y = k. reach holds the furthest x so far on each diagonal.
  const middle = maxSteps + 1;
  const reach = new Int32Array(2 * middle + 1);
  const snapshots = []; // snapshots of reach before each step
  let best = [0, 0, 0]; // the furthest point and its step
  for (let step = 0; step <= maxSteps; step++) {
    snapshots.push(reach.slice(middle - step - 1, middle + step + 2));
    for (let k = -step; k <= step; k += 2) {
      let x = step && startX(reach, middle + k, k === -step, k === step);
      while (x < a.length && x - k < b.length && a[x] === b[x - k]) x++;
      reach[middle + k] = x;
      const y = x - k;
      if (x > a.length || y > b.length) continue;
      if (x + y >= best[0] + best[1]) best = [x, y, step];
      if (x === a.length && y === b.length) return pairs(snapshots, best);
    }
  }
  return pairs(snapshots, best);
}

// A step enters a diagonal from an adjacent diagonal. startX returns the entry point's x.
const isDown = (reach, at, lowest, highest) => lowest || (!highest && reach[at - 1] < reach[at + 1]);
const startX = (reach, at, lowest, highest) => (isDown(reach, at, lowest, highest) ? reach[at + 1] : reach[at - 1] + 1);

// pairs backtracks from a point and collects the matches.
function pairs(snapshots, [x, y, step]) {
  const found = [];
  for (; step > 0; step--) {
    const k = x - y;
    const place = [snapshots[step], k + step + 1, k === -step, k === step];
    const from = startX(...place);
    while (x > from) found.push([--x, --y]);
    if (isDown(...place)) y--;
    else x--;
  }
  while (x > 0) found.push([--x, --y]);
  return found.reverse();
}

export const linesOf = text => (text ? text.replace(/\n$/, '').split('\n') : []);

// movedLines maps old line numbers to new ones. Changed lines are omitted.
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
