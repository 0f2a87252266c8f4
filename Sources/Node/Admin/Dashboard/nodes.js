// Shows the members, the consensus state, events, and each node's share of the keys and the traffic.

/** Draws one bar for keys and one for traffic, to show which nodes get more or less traffic than their share of keys. */
function showShares(ring, loads) {
  const total = loads.reduce((sum, load) => sum + load.ops_per_s, 0);
  const parts = ring.members.map((member, at) => {
    const client = state.members.find((one) => one.name === member.name)?.client;
    const load = loads.find((one) => one.name === client || one.name === member.name);
    return { name: member.name, colour: `c${at % 8}`, ring: member.share, traffic: total && load ? load.ops_per_s / total : 0 };
  });
  const width = byId("shares").clientWidth - 60;
  const stack = (share) => {
    const bar = make("div", "stack", parts.filter((part) => part[share] > 0).map((part) => {
      const piece = make("i", part.colour, part[share] * width > 56 ? percent(part[share]) : "");
      piece.style.flex = `${part[share]} 0 0`;
      piece.title = `${part.name}: ${percent(part[share])}`;
      return piece;
    }));
    bar.setAttribute("role", "img");
    bar.setAttribute("aria-label", parts.map((part) => `${part.name} ${percent(part[share])}`).join(", "));
    return bar;
  };
  byId("shares").hidden = parts.length < 2;
  byId("shares").replaceChildren(make("span", "", "Keys"), stack("ring"), make("span", "", "Traffic"), stack("traffic"));
  state.colours = new Map(parts.map((part) => [part.name, part.colour]));
}

/** Shows the hand-offs in progress and the share of keys that still has to move. */
function showMoves(plan) {
  const line = byId("moves");
  line.hidden = !plan?.moves_items || plan.members.length < 2;
  if (line.hidden) return;
  const moves = plan.hand_offs.map((one) => `${one.from} is moving ${percent(one.share)} of the keys to ${one.to}.`);
  const drained = plan.members.filter((member) => member.draining).map((member) => `${member.name} is being drained.`);
  const rest = plan.remaining_share > 0 ? [`${percent(plan.remaining_share)} of the keys have yet to move.`] : [];
  const pause = plan.paused ? ["Rebalancing is paused."] : [];
  write(line, [...moves, ...drained, ...rest, ...pause].join(" ") || "No keys are moving.");
}

/** Shows this node's flash file, if it has one. */
function showFlash(flash) {
  byId("flash").hidden = !flash;
  if (!flash) return;
  write(byId("flash"), `Flash on this node: ${count(flash.items, "item", "items")}, ${bytes(flash.used_bytes)} of ${bytes(flash.limit_bytes)} used. `
    + `Since the start: ${count(flash.hits, "hit", "hits")}, ${count(flash.misses, "miss", "misses")}, ${bytes(flash.bytes_written)} written.`);
}

/** Rows are reused, so that the keyboard focus and a click in progress survive an update. */
const nodeRows = new Map();

function nodeRow(member) {
  const known = nodeRows.get(member.name);
  if (known && known.http === member.http) return known;
  const cells = ["", "", "number", "number", "number", "number", "bar", "bar", "", ""].map((kind) => make("td", kind));
  const swatch = make("span", "swatch");
  const name = make("td", "", swatch, nodeLink(member));
  name.setAttribute("role", "rowheader");
  const row = { http: member.http, swatch, cells, element: make("tr", "", name, cells) };
  nodeRows.set(member.name, row);
  return row;
}

function showNodes(loads) {
  const elements = state.members.map((member) => {
    const load = loads.find((one) => one.name === member.client);
    const busiest = load?.loops.length ? Math.max(...load.loops.map((loop) => loop.busy)) : null;
    const role = state.cluster?.leader === member.name ? "leader" : member.voter ? "voter" : load?.near ? "near" : state.cluster ? "learner" : "standalone";
    const isSilent = member.state === "alive" && state.silence.get(member.client) > 2;
    const row = nodeRow(member);
    row.swatch.className = `swatch ${state.colours.get(member.name) ?? ""}`;
    [
      make("span", `tag ${isSilent ? "silent" : member.state}`, isSilent ? "silent" : member.state),
      role, short(load?.ops_per_s), percent(load?.hit_ratio), percent(load?.near ? null : load?.one_hop_ratio), short(load?.connections),
      load?.limit_bytes ? meter(load.bytes / load.limit_bytes, bytes(load.bytes), "two") : "–",
      busiest === null ? "–" : meter(busiest, percent(busiest), "three"),
      member.zone || "–", member.version ?? "–",
    ].forEach((content, at) => row.cells[at].replaceChildren(content));
    return row.element;
  });
  const body = byId("nodes").tBodies[0];
  const isSame = body.children.length === elements.length && elements.every((element, at) => body.children[at] === element);
  if (!isSame) body.replaceChildren(...elements);
  const cluster = state.cluster;
  write(byId("consensus"), cluster
    ? `Epoch ${cluster.epoch}, term ${cluster.term}, commit index ${cluster.commit_index}, ${count(cluster.voters, "voter", "voters")}`
      + (cluster.protected_share === null ? "" : `, ${Math.floor(100 * cluster.protected_share)} % of the backed-up keys protected`)
    : "Standalone node");
}

/** Shows what each near node saves its machine, and how long writes wait for it. */
function showNearNodes(loads) {
  const machines = loads.filter((load) => load.near).map((load) => load.near).sort((one, other) => one.name.localeCompare(other.name));
  byId("near-section").hidden = machines.length === 0;
  const reads = machines.reduce((sum, near) => sum + (near.reads_per_s ?? 0), 0);
  const local = machines.reduce((sum, near) => sum + (near.reads_per_s ?? 0) * (near.local_share ?? 0), 0);
  write(byId("near-note"), reads ? `${percent(local / reads)} of their reads stayed on the machine in the last 5 seconds` : "No reads in the last 5 seconds");
  byId("near").tBodies[0].replaceChildren(...machines.map((near) => {
    const name = make("td", "", near.name);
    name.setAttribute("role", "rowheader");
    const numbers = [
      percent(near.shared_memory_share), bytes(near.saved_bytes_per_s), short(near.copies), short(near.delayed_writes_per_s),
      duration(near.write_delay_ms === null ? null : 1e6 * near.write_delay_ms),
    ];
    return make("tr", "", name, make("td", "number", short(near.reads_per_s)),
      make("td", "bar", near.local_share === null ? "–" : meter(near.local_share, percent(near.local_share), "two")),
      numbers.map((text) => make("td", "number", text)));
  }));
}

/** Returns a node's name, linked to its dashboard if it is another node and advertises an HTTP address. */
function nodeLink(member) {
  if (!member.http || member.client === state.node?.client) return make("span", "", member.name);
  const link = make("a", "", member.name);
  link.href = `http://${member.http}/`;
  return link;
}

/** The longest pause between two hand-off events of one rebalancing, in seconds. */
const rebalancingGap = 10;

/** Replaces the routine hand-off events of each rebalancing with one event. Failed hand-offs keep their own. */
function foldHandOffs(events) {
  const folded = [];
  const runs = [];
  for (const event of events) {
    const begun = event.kind === "move" && event.text.match(/: moving \d+ arcs from (\S+) to (\S+)/);
    const isRoutine = begun || (event.kind === "move" && /hand-off .*(is complete|have switched owners)$/.test(event.text));
    if (!isRoutine) {
      folded.push(event);
      continue;
    }
    if (!runs.length || event.time_unix_s - runs.at(-1).last > rebalancingGap) {
      runs.push({ time_unix_s: event.time_unix_s, sources: new Set(), targets: new Set(), complete: 0 });
      folded.push(runs.at(-1));
    }
    const run = runs.at(-1);
    run.last = event.time_unix_s;
    if (begun) {
      run.sources.add(begun[1]);
      run.targets.add(begun[2]);
    }
    if (event.text.endsWith("is complete")) run.complete += 1;
  }
  const names = (set) => [...set].sort().join(", ");
  for (const run of runs) {
    const way = run.sources.size ? ` from ${names(run.sources)} to ${names(run.targets)}` : "";
    run.text = `rebalancing${way}: ${count(run.complete, "hand-off", "hand-offs")} completed in ${span(Math.max(1, run.last - run.time_unix_s))}`;
  }
  return folded;
}

function showEvents(answer) {
  const which = byId("which-events").value;
  const events = which === "moves"
    ? answer.events.filter((event) => event.kind === "move")
    : foldHandOffs(answer.events).filter((event) => which === "all" || (which === "keys") === (event.hot_key !== undefined));
  const shown = events.slice(-100).reverse();
  const list = byId("events");
  const text = shown.map((event) => event.time_unix_s + event.text).join("\n");
  byId("no-events").hidden = shown.length > 0;
  byId("no-events").dataset.usual ??= byId("no-events").textContent;
  write(byId("no-events"), sentence(answer.problem) || byId("no-events").dataset.usual);
  if (list.dataset.text === text) return;
  list.dataset.text = text;
  list.replaceChildren(...shown.map((event) => make("li", "", make("time", "", moment(event.time_unix_s)), make("span", "", event.text))));
}
