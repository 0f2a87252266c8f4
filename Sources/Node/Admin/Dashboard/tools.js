"use strict";
// Helpers for formatting numbers and building elements. All data from the node is inserted as text, never as HTML.
const byId = (id) => document.getElementById(id);

/** Creates an element with CSS classes and children, which may be strings, elements or arrays of them. */
function make(tag, classes = "", ...content) {
  const element = document.createElement(tag);
  if (classes) element.className = classes;
  element.append(...content.flat().map((part) => (typeof part === "number" ? String(part) : part)));
  return element;
}

/** Sets an element's text only if it has changed, to avoid flicker and repeated screen reader announcements. */
function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Formats a number with three digits and a unit: 12.3 k. */
function short(value) {
  if (value === null || value === undefined || !Number.isFinite(value)) return "–";
  const steps = ["", "k", "M", "G", "T"];
  let step = 0;
  while (Math.abs(value) >= 999.5 && step < steps.length - 1) {
    value /= 1000;
    step += 1;
  }
  const digits = Math.abs(value) >= (step === 0 ? 9.95 : 99.95) || (step === 0 && Number.isInteger(value)) ? 0 : 1;
  return `${value.toFixed(digits)}${step ? " " : ""}${steps[step]}`;
}

/** Formats a number of bytes in binary units, as the command-line tools do: 12.3 KiB. */
function bytes(value) {
  if (!Number.isFinite(value)) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let step = 0;
  while (value >= 999.5 && step < units.length - 1) {
    value /= 1024;
    step += 1;
  }
  return `${value.toFixed(step === 0 || value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2)} ${units[step]}`;
}

const percent = (part) => (part === null || part === undefined ? "–" : `${(100 * part).toFixed(part < 0.9995 ? 1 : 0)} %`);

/** Formats a time in nanoseconds with a suitable unit. */
function duration(nanoseconds) {
  if (nanoseconds === null || nanoseconds === undefined) return "–";
  if (nanoseconds < 999500) return `${short(nanoseconds / 1000)} µs`;
  if (nanoseconds < 999.5e6) return `${short(nanoseconds / 1e6)} ms`;
  return `${short(nanoseconds / 1e9)} s`;
}

const clock = (seconds) => new Date(seconds * 1000).toLocaleTimeString([], { hour12: false });
/** Formats a time of day, with the date unless that is today. */
const moment = (seconds) => {
  const date = new Date(seconds * 1000);
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? clock(seconds) : `${date.toLocaleDateString("sv")} ${clock(seconds)}`;
};
const count = (number, one, many) => `${number} ${number === 1 ? one : many}`;

/** Creates a labelled bar that is filled to `share` (0 to 1). */
function meter(share, text, classes = "one") {
  const fill = make("b");
  fill.style.width = `${Math.min(100, Math.max(0, 100 * share))}%`;
  return make("div", `meter ${classes}`, make("i", "", fill), make("span", "", text));
}

/** Fetches a path of the node's JSON API; throws an error with the node's message if the request fails. */
async function ask(path) {
  // The page's URL may contain credentials, and fetch() rejects URLs relative to such a URL. The origin never has them.
  const answer = await fetch(`${location.origin}/api/v1/${path}`, { signal: AbortSignal.timeout(4000) });
  const json = await answer.json();
  if (!answer.ok) throw new Error(json.error);
  return json;
}
