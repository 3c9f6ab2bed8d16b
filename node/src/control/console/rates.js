// Rates and latency, from the changes of counters. A counter that decreases belongs to a restarted
// node, so its whole value is new.

/// Period of the small charts.
export const LOOK_BACK_MS = 120_000;

/// Number of updates over which latency is computed, because one has few messages at a low rate.
const LATENCY_OVER = 10;

const sum = (numbers) => numbers.reduce((all, one) => all + one, 0);

/// The upper bound of the bucket with this quantile, in microseconds. It is null without data, and
/// Infinity beyond the last bucket.
export function quantile(bounds, counts, part) {
  const all = sum(counts);
  if (!all) return null;
  let left = Math.max(1, Math.ceil(all * part));
  for (const [index, count] of counts.entries()) {
    if (left <= count) return bounds[index] ?? Infinity;
    left -= count;
  }
  return null;
}

/// The counters of a node: messages, requests of its clients, tasks, and processor time.
const COUNTERS = ["taken", "delivered", "dropped", "requests", "failed", "pushed", "tasks", "cpu"];

/// The histograms of a node: the latency of messages and of requests.
const TIMES = ["done", "answered"];

function counters({ node, done, requests, tasks, cpu_seconds: cpu }) {
  const failed = sum(Object.values(requests.failed_total));
  return {
    uptime: node.uptime_seconds,
    taken: node.taken_messages,
    delivered: node.delivered_messages,
    dropped: sum(Object.values(node.dropped_messages)),
    requests: sum(requests.answered.counts) + failed,
    failed,
    cpu: cpu ?? NaN,
    pushed: tasks.pushed_total,
    tasks: tasks.done_total,
    done: done.counts,
    answered: requests.answered.counts,
  };
}

/// The changes of one node's counters between two updates.
function since(before, now) {
  const fell = ["uptime", ...COUNTERS].some((name) => now[name] < before[name]);
  const counted = {};
  for (const name of COUNTERS) counted[name] = now[name] - (fell ? 0 : before[name]);
  for (const name of TIMES) {
    const start = fell ? [] : before[name];
    counted[name] = now[name].map((count, index) => Math.max(0, count - (start[index] ?? 0)));
  }
  return counted;
}

export class Rates {
  constructor() {
    this.clear();
  }

  /// Removes all data.
  clear() {
    /// The rates per second of each node, by its name.
    this.nodes = new Map();
    /// The history of the whole mesh, oldest first: the time `at`, the rates of COUNTERS, the
    /// changes of TIMES, and quantiles.
    this.history = [];
    this.seen = new Map();
    this.bounds = [];
  }

  /// The latest data of the whole mesh; undefined before the second update.
  get latest() {
    return this.history.at(-1);
  }

  take(mesh) {
    const total = { at: mesh.at_ms, waiting: 0 };
    for (const name of COUNTERS) total[name] = 0;
    for (const name of TIMES) total[name] = [];
    let known = false;
    for (const { name, overview } of mesh.nodes) {
      if (!overview) continue;
      total.waiting += overview.tasks.ready;
      const now = { at: mesh.at_ms, ...counters(overview) };
      const before = this.seen.get(name);
      if (before && now.at <= before.at) continue;
      this.seen.set(name, now);
      if (!before) continue;
      known = true;
      this.bounds = overview.done.bounds_us;
      this.nodes.set(name, this.add(total, before, now));
    }
    const living = new Set(mesh.nodes.map((node) => node.name));
    for (const name of this.seen.keys()) {
      if (!living.has(name)) this.seen.delete(name);
    }
    for (const { name, overview } of mesh.nodes) if (!overview) this.nodes.delete(name);
    for (const name of this.nodes.keys()) if (!living.has(name)) this.nodes.delete(name);
    if (known) this.remember(total);
  }

  /// Adds the rates of one node to the total, and returns them.
  add(total, before, now) {
    const seconds = (now.at - before.at) / 1000;
    const counted = since(before, now);
    const rates = {};
    for (const name of COUNTERS) {
      rates[name] = counted[name] / seconds;
      total[name] += rates[name];
    }
    for (const name of TIMES) {
      for (const [index, count] of counted[name].entries()) {
        total[name][index] = (total[name][index] ?? 0) + count;
      }
    }
    return rates;
  }

  remember(total) {
    this.history.push(total);
    while (this.history[0].at < total.at - LOOK_BACK_MS) this.history.shift();
    const lately = this.history.slice(-LATENCY_OVER);
    const within = (name, part) => {
      const counts = this.bounds.map((_, index) => sum(lately.map((it) => it[name][index] ?? 0)));
      const beyond = sum(lately.map((it) => it[name][this.bounds.length] ?? 0));
      return quantile(this.bounds, [...counts, beyond], part);
    };
    total.p50 = within("done", 0.5);
    total.p99 = within("done", 0.99);
    total.answered99 = within("answered", 0.99);
  }
}
