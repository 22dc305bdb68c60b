// The hit ratio of a cache by memory size, from status.cache.

import { h, s } from "./dom.js";

const WIDTH = 640;
const HEIGHT = 240;
const LEFT = 70;
const RIGHT = WIDTH - 30;
const TOP = 24;
const BOTTOM = HEIGHT - 28;
const LABEL_WIDTH = 46;
const UNITS = { Mi: 2 ** 20, Gi: 2 ** 30 };

const logSize = (memory) => Math.log(parseInt(memory, 10) * (UNITS[memory.slice(-2)] ?? 1));
const y = (percent) => BOTTOM - (percent / 100) * (BOTTOM - TOP);

function chart({ curve, memory: current }) {
  const [first, last] = [curve[0], curve.at(-1)].map(({ memory }) => logSize(memory));
  const points = curve.map(({ memory, hitRatioPercent: percent }) =>
    ({ memory, percent, x: LEFT + ((logSize(memory) - first) / (last - first || 1)) * (RIGHT - LEFT) }));
  // Only the two ends of the curve can be close to a neighbour.
  const isCrowded = (at) => (at === 0 || at === points.length - 1) && points[at].memory !== current
    && points.some((other, place) => place !== at && Math.abs(other.x - points[at].x) < LABEL_WIDTH);
  const description = points.map(({ memory, percent }) => `${percent}% with ${memory}`).join(", ");
  return s("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": `Hit ratio: ${description}` },
    [0, 25, 50, 75, 100].map((percent) => s("g", {},
      s("line", { x1: LEFT - 24, x2: WIDTH, y1: y(percent), y2: y(percent), class: "floor" }),
      s("text", { x: 20, y: y(percent) + 4 }, `${percent}%`))),
    s("path", { d: `M${points.map(({ x, percent }) => `${x.toFixed(1)} ${y(percent)}`).join("L")}`, class: "line" }),
    points.map(({ memory, percent, x }, at) => s("g", { class: memory === current ? "current" : "" },
      s("circle", { cx: x, cy: y(percent), r: memory === current ? 6 : 3 }),
      isCrowded(at) ? [] : [s("text", { x, y: y(percent) - 11 }, `${percent}%`), s("text", { x, y: HEIGHT - 8 }, memory)])));
}

/** Fill the section, or hide it while the status has no curve. The summary then says why. */
export function showCurve(section, cache) {
  section.hidden = !cache?.curve?.length;
  if (section.hidden) return;
  section.replaceChildren(h("h2", {}, "Hit ratio by memory size"),
    h("figure", { class: "curve" }, h("figcaption", {}, cache.message), chart(cache)));
}
