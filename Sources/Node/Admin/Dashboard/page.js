// Polls the node and summarizes its state in one sentence.
const state = { members: [], colours: new Map(), cluster: null, node: null, status: null, isPaused: false, lostSince: null, after: 0, usagePrefix: "" };
const rates = new Chart("Requests", "served per second", [["all nodes", "one"], ["this node", "two"]], (value) => short(value));
const hits = new Chart("Hit ratio", "share of reads", [["all nodes, since this page opened", "one"], ["this node", "two"]], percent);
hits.fixedTop = 1;
const here = new Chart("Latency", "on this node", [["median", "two"], ["p99", "one"], ["p99.9", "three"]], duration, true);
const beyond = new Chart("Forwarding", "latency to other nodes", [["median", "two"], ["p99", "one"]], duration, true);
const errors = new Chart("Errors", "per second, this node",
  [["failed forwards", "one"], ["refused clients", "three"], ["bad commands", "two"]], (value) => short(value));
const memory = new Chart("Memory", "on this node", [["items", "two"]], (value) => bytes(value));
const evictions = new Chart("Evictions", "per second, this node", [["items", "one"]], (value) => short(value));
const fills = new Chart("Fill leases", "per second, this node",
  [["granted", "two"], ["ended without a value", "one"], ["throttled", "three"]], (value) => short(value));

function showOverview(overview) {
  Object.assign(state, { node: overview.node, cluster: overview.cluster });
  write(byId("node"), `${overview.node.name}, version ${overview.node.version}, up ${span(overview.node.uptime_s)}`);
  document.title = `Kiln: ${overview.node.name}`;
  // Count consecutive missed polls, so that a single late reply is ignored.
  state.silence = new Map(overview.nodes.filter((node) => node.state === "silent")
    .map((node) => [node.name, (state.silence?.get(node.name) ?? 0) + 1]));
}

/** Adds new samples to the charts. The node keeps five minutes of history, except for the hit ratio of other nodes. */
function showSeconds(seconds, loads) {
  const sum = (name) => loads.reduce((total, node) => total + (node[name] ?? 0), 0);
  const readers = loads.filter((node) => node.hit_ratio !== null);
  const weight = readers.reduce((total, node) => total + node.ops_per_s, 0);
  const ratio = weight ? readers.reduce((total, node) => total + node.hit_ratio * node.ops_per_s, 0) / weight : null;
  const newest = seconds.at(-1)?.time_unix_ms;
  for (const second of seconds) {
    const time = second.time_unix_ms / 1000;
    const own = second.ops_per_s ?? second.keys_per_s;
    rates.add(time, [state.cluster ? second.cluster_ops_per_s : own, own]);
    const allHits = newest - second.time_unix_ms < 2500 ? ratio : null;
    hits.add(time, [state.cluster ? allHits : second.hit_ratio, second.hit_ratio]);
    here.add(time, [second.latency_ns.p50, second.latency_ns.p99, second.latency_ns.p999]);
    beyond.add(time, [second.forward_ns.p50, second.forward_ns.p99]);
    errors.add(time, [second.forwards_failed_per_s, second.connections_rejected_per_s, second.protocol_errors_per_s]);
    memory.add(time, [second.items_bytes]);
    evictions.add(time, [second.evictions_per_s]);
    fills.add(time, [second.fill_leases_per_s, second.fill_leases_lost_per_s, second.fills_held_back_per_s]);
  }
  // Take the newest point from the same answer as the table of nodes, so that both show the same numbers.
  const own = loads.find((node) => node.name === state.node.client);
  if (own && rates.points.length) {
    rates.points.at(-1).values = [sum("ops_per_s"), own.ops_per_s];
    hits.points.at(-1).values = [ratio, own.hit_ratio];
  }
  for (const chart of charts) chart.draw();
}

function span(seconds) {
  const units = [[86400, "day", "days"], [3600, "hour", "hours"], [60, "minute", "minutes"], [1, "second", "seconds"]];
  const [size, one, many] = units.find(([size]) => seconds >= size) ?? units[3];
  return count(Math.floor(seconds / size), one, many);
}

/** Returns the health level, a headline for the worst known problem, and an explanation. */
function judge() {
  if (state.lostSince !== null) {
    const silence = span(Math.max(1, Math.round((performance.now() - state.lostSince) / 1000)));
    return ["bad", `This node has not answered for ${silence}.`, "The page shows the last data received."];
  }
  const { level, verdict, checks } = state.status;
  const { advice, command } = checks.find((check) => check.finding === verdict);
  if (level !== "ok") return [level === "warning" ? "warn" : "bad", verdict, advice + (command ? ` Command: ${command}` : "")];
  const hot = checks.find((check) => check.topic === "hot-keys").finding;
  const leader = state.members.length > 1 ? [`The leader is ${state.cluster.leader}.`] : [];
  const near = checks.filter((check) => check.topic === "near-nodes" && check.advice).map((check) => check.finding);
  return ["good", verdict, [hot, ...leader, ...near].join(" ")];
}

function showHealth() {
  if (!state.node) return;
  const [level, first, second] = judge();
  byId("health").dataset.level = level;
  write(byId("sign"), { good: "✓", warn: "!", bad: "✕" }[level]);
  write(byId("sentence"), first);
  write(byId("more"), second);
}

let round = 0;

async function update() {
  try {
    const isSlow = round % 3 === 0;
    const [status, overview, history, keys, events, plan, members, ring, usage] = await Promise.all([
      ask("status"), ask("cluster"), ask(`history?after=${state.after}`), ask("hotkeys?n=25").catch((error) => error), 
      ask("events").catch((error) => ({ events: [], problem: error.message })),
      ask("rebalance").catch(() => null),
      isSlow ? ask("members") : null, isSlow ? ask("ring") : null, isSlow ? askForUsage() : null,
    ]);
    round += 1;
    state.status = status;
    if (members) state.members = members.members;
    if (ring) state.ring = ring;
    if (usage) showUsage(usage);
    state.lostSince = null;
    showOverview(overview);
    showSeconds(history.seconds, overview.nodes);
    // Clamp to the node's current time, so that the charts keep updating after its clock is set back.
    state.after = Math.min(history.seconds.at(-1)?.time_unix_ms ?? state.after, 1000 * overview.time_unix_s + 1000);
    if (keys instanceof Error) {
      byId("keys").hidden = true;
      byId("no-keys").hidden = false;
      write(byId("no-keys"), sentence(keys.message));
    } else {
      state.keys = keys;
      showKeys(keys);
    }
    if (state.ring?.members) showShares(state.ring, overview.nodes);
    showMoves(plan);
    showFlash(overview.flash);
    showNodes(overview.nodes);
    showNearNodes(overview.nodes);
    showEvents(events);
    state.events = events;
    write(byId("updated"), `Updated ${clock(overview.time_unix_s)}`);
  } catch {
    state.lostSince ??= performance.now();
  }
  showHealth();
}

async function live() {
  for (;;) {
    const begin = performance.now();
    if (!state.isPaused && !document.hidden) await update();
    await new Promise((done) => setTimeout(done, Math.max(100, 1000 - (performance.now() - begin))));
  }
}

byId("pause").addEventListener("click", (event) => {
  state.isPaused = !state.isPaused;
  event.target.setAttribute("aria-pressed", String(state.isPaused));
});
byId("more-keys").addEventListener("click", (event) => {
  event.target.setAttribute("aria-pressed", String(event.target.getAttribute("aria-pressed") !== "true"));
  if (state.keys) showKeys(state.keys);
});
byId("which-events").addEventListener("change", () => state.events && showEvents(state.events));
live();
