// The table of storage by key prefix. Each prefix is a button that drills down to the longer prefixes under it.
const usageRows = new Map();

function usageRow(prefix) {
  const button = make("button", "", `${prefix}*`);
  button.type = "button";
  button.title = `Show storage under ${prefix}`;
  const cells = ["", "number", "bar", "number", "number wide"].map((kind) => make("td", kind));
  cells[0].append(button);
  cells[0].setAttribute("role", "rowheader");
  button.addEventListener("click", () => openUsage(prefix));
  return { prefix, cells, element: make("tr", "", cells) };
}

async function openUsage(prefix) {
  state.usagePrefix = prefix;
  showUsage(await askForUsage());
}

const askForUsage = () => ask(`usage?prefix=${keyParameter(state.usagePrefix)}`).catch((error) => error);

function showUsage(answer) {
  const parts = answer.parts ?? [];
  byId("usage").hidden = parts.length === 0;
  byId("no-usage").hidden = parts.length > 0;
  byId("all-usage").hidden = state.usagePrefix === "";
  if (answer instanceof Error) return write(byId("no-usage"), sentence(answer.message));
  // Ignore a late reply to an earlier click.
  if (answer.prefix !== state.usagePrefix) return;
  write(byId("no-usage"), answer.items ? "These keys cannot be grouped by a longer prefix." : "No items are stored here.");
  const where = answer.prefix ? `Under ${answer.prefix}: ` : "";
  const flash = answer.flash_bytes ? ` and ${bytes(answer.flash_bytes)} on flash` : "";
  write(byId("usage-note"), `${where}${short(answer.items)} items, ${bytes(answer.bytes)}${flash}, estimated`);
  const body = byId("usage").tBodies[0];
  const rows = parts.slice(0, 20).map((part) => {
    const row = usageRows.get(part.prefix) ?? usageRow(part.prefix);
    usageRows.set(part.prefix, row);
    write(row.cells[1], short(part.items));
    row.cells[2].replaceChildren(meter(part.bytes / parts[0].bytes, bytes(part.bytes), "two"));
    write(row.cells[3], short(part.hits_per_s));
    write(row.cells[4], short(part.evictions_per_s));
    return row;
  });
  for (const row of usageRows.values()) if (!rows.includes(row)) usageRows.delete(row.prefix);
  const focused = document.activeElement;
  if (body.children.length !== rows.length || rows.some((row, at) => body.children[at] !== row.element)) {
    body.replaceChildren(...rows.map((row) => row.element));
  }
  if (focused !== document.activeElement && body.contains(focused)) focused.focus({ preventScroll: true });
}

byId("all-usage").addEventListener("click", () => openUsage(""));
