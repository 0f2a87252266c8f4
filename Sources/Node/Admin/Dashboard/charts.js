// Line charts of the last five minutes, which is all the history that the node keeps.
const historySeconds = 300;
/** All charts on the page. */
const charts = [];
/** The shortest time span of a chart, used while a newly started node has little history. */
const shortestSeconds = 60;

class Chart {
  /** `series` is a list of [name, CSS class] pairs. Latency charts set `logarithmic`. */
  constructor(title, note, series, format, logarithmic = false) {
    Object.assign(this, { title, series, format, logarithmic });
    this.points = [];
    this.cursor = null;
    this.values = series.map(() => make("b", "", "–"));
    this.when = make("small", "", note);
    this.note = note;
    this.svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
    this.svg.setAttribute("role", "img");
    this.svg.setAttribute("tabindex", "0");
    const legend = series.map(([name, colour], at) => make("div", "", this.values[at], make("span", colour, name)));
    byId("charts").append(
      make("figure", "", make("figcaption", "", title, this.when), make("div", "legend", legend), this.svg));
    this.svg.addEventListener("pointermove", (event) => this.point(event));
    this.svg.addEventListener("pointerleave", () => this.look(null));
    this.svg.addEventListener("blur", () => this.look(null));
    this.svg.addEventListener("keydown", (event) => this.step(event));
    new ResizeObserver(() => this.draw()).observe(this.svg);
    charts.push(this);
  }

  /** Adds a data point without redrawing the chart. A missing value is null. */
  add(time, values) {
    // Time can go backwards after a restart or a clock change; the new point then replaces the later ones.
    while (this.points.length && this.points.at(-1).time >= time) this.points.pop();
    this.points.push({ time, values });
    while (this.points[0].time < time - historySeconds) this.points.shift();
  }

  /** The time between the left and the right edge, in seconds. */
  get span() {
    const age = this.points.length ? this.points.at(-1).time - this.points[0].time : 0;
    return Math.min(historySeconds, Math.max(shortestSeconds, 60 * Math.ceil(age / 60)));
  }

  point(event) {
    const box = this.svg.getBoundingClientRect();
    const last = this.points.at(-1);
    if (!last) return;
    const time = last.time - this.span * (1 - (event.clientX - box.left) / box.width);
    const nearest = this.points.reduce((best, point) =>
      Math.abs(point.time - time) < Math.abs(best.time - time) ? point : best);
    this.look(nearest.time);
  }

  step(event) {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!direction || !this.points.length) return;
    event.preventDefault();
    const at = this.points.findIndex((point) => point.time === this.cursor);
    const next = at < 0 ? this.points.length - 1 : at + direction;
    this.look(this.points[Math.min(this.points.length - 1, Math.max(0, next))].time);
  }

  look(time) {
    this.cursor = time;
    this.draw();
  }

  /** The top of the scale: the highest value, rounded up. */
  get top() {
    const highest = Math.max(0, ...this.points.flatMap((point) => point.values.filter((value) => value !== null)));
    if (highest === 0) return 1;
    const power = 10 ** Math.floor(Math.log10(highest));
    return [1, 2, 5, 10].find((step) => step * power >= highest * 0.999) * power;
  }

  height(value, range) {
    if (!this.logarithmic) return 1 - value / range[1];
    return 1 - Math.log(Math.max(value, range[0]) / range[0]) / Math.log(range[1] / range[0]);
  }

  range() {
    if (!this.logarithmic) return [0, this.fixedTop ?? this.top];
    const values = this.points.flatMap((point) => point.values.filter((value) => value > 0));
    const low = 10 ** Math.floor(Math.log10(Math.min(1e4, ...values)));
    return [low, Math.max(low * 100, 10 ** Math.ceil(Math.log10(Math.max(1e5, ...values))))];
  }

  draw() {
    const width = this.svg.clientWidth;
    if (!width) return;
    const [height, foot] = [this.svg.clientHeight, 16];
    const range = this.range();
    const last = this.points.at(-1)?.time ?? 0;
    const span = this.span;
    const x = (time) => width * (1 - (last - time) / span);
    const y = (value) => 4 + (height - foot - 4) * this.height(value, range);
    const parts = this.ticks(range).flatMap((tick) => [
      this.shape("line", { class: "grid", x1: 0, x2: width, y1: y(tick), y2: y(tick) }),
      this.label(this.format(tick).replace(/\.0(?= )/, ""), 0, y(tick) - 3, "start"),
    ]);
    parts.push(this.label(`${span / 60} min ago`, 0, height - 2, "start"), this.label("now", width, height - 2, "end"));
    this.series.forEach(([, colour], at) => {
      let path = "";
      let isDown = false;
      for (const point of this.points) {
        const value = point.values[at];
        if (value !== null) path += `${isDown ? "L" : "M"}${x(point.time).toFixed(1)} ${y(value).toFixed(1)}`;
        isDown = value !== null;
      }
      if (path) parts.push(this.shape("path", { class: `line ${colour}`, d: path }));
    });
    if (this.cursor !== null) {
      const at = x(this.cursor);
      parts.push(this.shape("line", { class: "cursor", x1: at, x2: at, y1: 0, y2: height - foot }));
    }
    this.svg.replaceChildren(...parts);
    this.tell(last);
  }

  ticks(range) {
    if (!this.logarithmic) return [range[1], range[1] / 2, 0];
    const ticks = [];
    for (let tick = range[0]; tick <= range[1] * 1.01; tick *= 10) ticks.push(tick);
    return ticks.length > 4 ? ticks.filter((_, at) => at % 2 === 0) : ticks;
  }

  /** Updates the legend with the values at the cursor, or with the latest values if there is no cursor. */
  tell(last) {
    const shown = this.points.find((point) => point.time === this.cursor) ?? this.points.at(-1);
    this.values.forEach((element, at) => write(element, this.format(shown?.values[at] ?? null)));
    write(this.when, shown && shown.time < last ? `${Math.round(last - shown.time)} s ago` : this.note);
    const figures = this.series.map(([name], at) => `${name} ${this.format(shown?.values[at] ?? null)}`);
    this.svg.setAttribute("aria-label", `${this.title} (use the arrow keys for earlier values): ${figures.join(", ")}`);
  }

  shape(tag, attributes) {
    const shape = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes)) shape.setAttribute(name, value);
    return shape;
  }

  label(text, x, y, anchor) {
    const label = this.shape("text", { x, y, "text-anchor": anchor });
    label.textContent = text;
    return label;
  }
}
