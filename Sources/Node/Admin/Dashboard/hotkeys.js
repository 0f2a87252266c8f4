// The table of hot keys. Rows stay in place while their order is unchanged, so that the keyboard focus and expanded
// rows survive an update.
const keyRows = new Map();
/** The number of keys shown at first, which leaves room for the charts on the first screen. */
const fewKeys = 8;

/** Encodes a key for a URL. The node has already escaped special bytes as %XX. */
const keyParameter = (name) => name.replace(/[^%\w.~-]/g, encodeURIComponent);

function keyRow(name) {
  const button = make("button", "", name);
  button.type = "button";
  button.title = name;
  button.setAttribute("aria-expanded", "false");
  const cells = ["", "", "number", "bar", "number wide", "number wide", "wide", "number"].map((kind) => make("td", kind));
  cells[0].append(button);
  cells[0].setAttribute("role", "rowheader");
  const row = { name, cells, element: make("tr", "", cells), details: null };
  row.element.dataset.key = name;
  button.addEventListener("click", () => toggle(row, button));
  return row;
}

function toggle(row, button) {
  if (row.details) {
    row.details.remove();
    row.details = null;
  } else {
    const cell = make("td", "", "Loading details from the key's owner…");
    cell.colSpan = 8;
    row.details = make("tr", "why", cell);
    row.element.after(row.details);
    explain(row);
  }
  button.setAttribute("aria-expanded", String(row.details !== null));
}

/** Fills an expanded row with what the key's owner knows about it. */
async function explain(row) {
  const cell = row.details?.firstChild;
  if (!cell) return;
  if (state.node?.names_redacted) return write(cell, "Details are unavailable because this node redacts key names.");
  try {
    const why = await ask(`why?key=${keyParameter(row.name)}`);
    const facts = [
      ["Heat", `${percent(why.heat)} of an average node's traffic`], ["Reads/s", short(why.reads_per_s)], ["Writes", percent(why.write_share)],
      ["Bytes/s", bytes(why.bytes_per_s)], ["Owner", nodeName(why.owner)],
      ["Copies", why.holders.length ? why.holders.map((holder) => `${nodeName(holder.node)} (${short(holder.reads_per_s)}/s)`).join(", ") : "none"],
      ["Reads served by copies", percent(why.benefit)],
      ["Policy", why.policy_prefix === null ? why.policy : `${why.policy} for ${why.policy_prefix}*`],
    ];
    if (why.near) {
      const refusal = why.near.refusal ? `; not copied: ${why.near.refusal.replace("_", " ")}` : "";
      facts.push(["Near nodes", `${why.near.holders.join(", ") || "none"}${refusal}`]);
    }
    const decisions = why.decisions.slice(0, 5).map((decision) =>
      make("li", "", `${moment(decision.time_unix_s)}  ${decision.action}: ${decision.reason}`));
    cell.replaceChildren(
      make("code", "", row.name), make("p", "", sentence(why.because)),
      ...(why.advice ? [make("p", "", `Its reads arrive only at ${nodeName(why.arrives_only_at)}. ${sentence(why.advice)}`)] : []),
      make("dl", "", facts.map(([term, fact]) => make("div", "", make("dt", "", term), make("dd", "", fact)))),
      make("ol", "", decisions));
  } catch (error) {
    write(cell, sentence(error.message));
  }
}

/** Returns the name of the node with this client address. */
const nodeName = (client) => state.members.find((member) => member.client === client)?.name ?? client;

const sentence = (text) => (text ? `${text[0].toUpperCase()}${text.slice(1)}${/[.!?]$/.test(text) ? "" : "."}` : "");

function showKeys(answer) {
  const body = byId("keys").tBodies[0];
  const highest = Math.max(...answer.hot_keys.map((key) => key.share), 1e-9);
  const focused = document.activeElement;
  const wanted = answer.hot_keys.map((key) => {
    const row = keyRows.get(key.key) ?? keyRow(key.key);
    keyRows.set(key.key, row);
    fillKey(row.cells, key, highest);
    // Smooth the rate, so that keys with similar rates do not swap places every second.
    row.rate = row.rate === undefined ? key.ops_per_s : 0.8 * row.rate + 0.2 * key.ops_per_s;
    return row;
  }).sort((one, other) => other.rate - one.rate);
  for (const row of keyRows.values()) {
    if (wanted.includes(row)) continue;
    row.element.remove();
    row.details?.remove();
    keyRows.delete(row.name);
  }
  const showsAll = byId("more-keys").getAttribute("aria-pressed") === "true";
  const shown = wanted.filter((row, at) => showsAll || at < fewKeys || row.details);
  byId("more-keys").hidden = wanted.length <= fewKeys;
  const elements = shown.flatMap((row) => (row.details ? [row.element, row.details] : [row.element]));
  if (elements.length !== body.children.length || elements.some((element, at) => body.children[at] !== element)) body.replaceChildren(...elements);
  if (focused !== document.activeElement && body.contains(focused)) focused.focus({ preventScroll: true });
  for (const row of wanted) if (row.details) explain(row);

  const hot = answer.hot_keys.filter((key) => key.state.endsWith("hot")).length;
  byId("keys").hidden = wanted.length === 0;
  byId("no-keys").hidden = wanted.length > 0;
  write(byId("no-keys"), "No key is requested often enough to be listed.");
  const sampling = answer.sampling > 1.5 ? `, sampling 1 in ${Math.round(answer.sampling)} requests` : "";
  write(byId("hotkeys-note"), wanted.length ? `Top ${count(shown.length, "key", "keys")} by requests, ${hot} hot${sampling}` : "");
}

function fillKey(cells, key, highest) {
  if (cells[1].textContent !== key.state) cells[1].replaceChildren(make("span", `tag ${key.state === "hot" ? "hot" : ""}`, key.state));
  write(cells[2], short(key.ops_per_s));
  cells[3].replaceChildren(meter(key.share / highest, percent(key.share)));
  write(cells[4], short(key.writes_per_s));
  write(cells[5], bytes(key.bytes_per_s));
  write(cells[6], nodeName(key.owner));
  write(cells[7], String(key.copies.length));
}
