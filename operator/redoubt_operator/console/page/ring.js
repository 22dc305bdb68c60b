// The ring of 16384 slots. Shards are arcs, masters sit on the arcs, and replicas sit outside by their lag.
//
// Members keep their DOM elements, so a role change animates. Colour never carries information alone:
// a number, a shape or a text repeats it.

import { SLOTS, health, ranges, stateText } from "./cluster.js";
import { s } from "./dom.js";
import { bytes, count } from "./format.js";

const RADIUS = 150;
const REPLICAS = 208;
const LAG_MAX = 34;
// Migration arrows follow these circles, between the text in the middle and the shard numbers.
const LANES = [104, 97, 90];
const COLOURS = 8;
const NAMED_MAX = 8; // With more shards, the labels are numbers only.

const angle = (slot) => (slot / SLOTS) * 2 * Math.PI - Math.PI / 2;
const at = (radius, turned) => [radius * Math.cos(turned), radius * Math.sin(turned)];
const point = (radius, turned) => at(radius, turned).map((one) => one.toFixed(2)).join(" ");

/** Return an arc of the ring. A full circle needs two arcs. */
function arc(radius, first, end) {
  const gap = end - first > 100 ? 0.008 : 0;
  const from = angle(first) + gap;
  const to = angle(end) - gap;
  const middle = (from + to) / 2;
  return `M${point(radius, from)}A${radius} ${radius} 0 0 1 ${point(radius, middle)}A${radius} ${radius} 0 0 1 ${point(radius, to)}`;
}

/** The signed angle of the shorter way from one angle to another. */
const shortest = (from, to) => Math.atan2(Math.sin(to - from), Math.cos(to - from));

/** A path that leaves the ring inwards, follows a lane the shorter way round, and ends at the radius `tip`. */
function detour(start, end, lane, tip) {
  const turn = shortest(start, end);
  const bend = Math.sign(turn) * Math.min(0.12, Math.abs(turn) / 2);
  const round = lane + 12;
  return `M${point(RADIUS - 16, start)}L${point(round, start)}Q${point(lane, start)} ${point(lane, start + bend)}`
    + `A${lane} ${lane} 0 0 ${turn > 0 ? 1 : 0} ${point(lane, end - bend)}`
    + `Q${point(lane, end)} ${point(round, end)}L${point(tip, end)}`;
}

/** Return the position of a shard's members: [angle, room, distance]. A shard without slots is outside the ring. */
function place(shard, shards) {
  const [first, last] = widest(shard);
  if (last >= first) return [angle((first + last + 1) / 2), ((last - first) / SLOTS) * 2 * Math.PI, 0];
  return [angle(((shards.indexOf(shard) + 0.5) / shards.length) * SLOTS), 0.2, REPLICAS - RADIUS];
}

export const colour = (shard) => `shard-${shard % COLOURS}`;

function widest(shard) {
  return shard.ranges.reduce((best, one) => (one[1] - one[0] > best[1] - best[0] ? one : best), [0, -1]);
}

export class Ring {
  constructor() {
    this.arcs = s("g");
    this.moves = s("g", { class: "moves" });
    this.dots = s("g");
    this.middle = s("g", { class: "middle" });
    this.members = new Map();
    this.element = s("svg", { viewBox: "-270 -255 540 510", class: "ring", role: "img" },
      s("defs", {}, s("marker", { id: "tip", viewBox: "0 0 8 8", refX: 6, refY: 4, markerWidth: 7, markerHeight: 7, orient: "auto" },
        s("path", { d: "M0 0L8 4L0 8z" }))),
      this.arcs, this.moves, this.dots, this.middle);
  }

  update(cluster) {
    const { status, shards, masters } = cluster;
    this.element.setAttribute("aria-label",
      `${status.slots ?? 0} of ${SLOTS} slots are assigned to ${masters.length} masters. The Members table has the details.`);
    this.arcs.replaceChildren(...this.#track(), ...shards.flatMap((shard) => this.#shard(shard)));
    this.moves.replaceChildren(...(status.moves ?? []).filter((move) => move.state !== "Moved").flatMap((move, row) => this.#move(move, shards, LANES[row % LANES.length])));
    this.middle.replaceChildren(
      s("text", { y: -24, class: "phase" }, status.phase ?? "Unknown"),
      s("text", { y: 2 }, `${count(cluster.sum(masters, "commandsPerSecond"))} commands/s`),
      s("text", { y: 21 }, `${count(cluster.sum(masters, "keys"))} keys`),
      s("text", { y: 40 }, bytes(cluster.sum(masters, "memoryUsed"))));
    this.#place(cluster);
  }

  #track() {
    return [s("circle", { r: RADIUS, class: "track" })];
  }

  #shard(shard) {
    const isServed = !["NoMaster", "ClusterDown"].includes(shard.state);
    const [first, last] = widest(shard);
    const arcs = shard.ranges.map(([from, to]) =>
      s("path", { d: arc(RADIUS, from, to + 1), class: `arc ${colour(shard.shard)} ${isServed ? "" : "unserved"}` },
        s("title", {}, `Shard ${shard.shard}, ${shard.state}: slots ${shard.slots}`)));
    if (last < first) return arcs;
    const [x, y] = at(RADIUS - 29, angle((first + last + 1) / 2));
    const size = Math.min(13, 5 + ((last - first) / SLOTS) * 120);
    return [...arcs, s("text", { x, y, class: "number", "font-size": size }, isServed ? shard.shard : `${shard.shard} !`)];
  }

  #move(move, shards, lane) {
    const [source, target] = [move.from, move.to].map((index) => shards.find((one) => one.shard === index));
    if (!source || !target) return [];
    const [moved] = move.slots ? ranges(move.slots) : [widest(source)];
    const start = angle((moved[0] + moved[1]) / 2);
    const [middle, room, out] = place(target, shards);
    // The arrow ends beside the target's number, on the side from which the arrow comes.
    const end = out ? middle : middle - Math.sign(shortest(start, middle)) * Math.min(0.16, room / 2);
    return [s("path", {
      d: detour(start, end, lane, out ? RADIUS + out - 12 : RADIUS - 18), "marker-end": "url(#tip)",
      class: `move ${move.state === "Moving" ? "moving" : ""}`,
    }, s("title", {}, `${move.count} slots from shard ${move.from} to shard ${move.to}: ${move.state}`))];
  }

  /** Move every member to its current position. */
  #place(cluster) {
    const isNamed = cluster.shards.length <= NAMED_MAX;
    const size = Math.min(9, (2.6 * RADIUS) / cluster.shards.length); // Adjacent dots must not touch.
    const seen = new Set();
    for (const shard of cluster.shards) {
      const [middle, room, out] = place(shard, cluster.shards);
      const members = cluster.members.filter((member) => member.shard.shard === shard.shard);
      const replicas = members.filter((member) => member.role !== "master");
      for (const member of members) {
        const isMaster = member.role === "master";
        const side = replicas.indexOf(member) - (replicas.length - 1) / 2;
        const turned = isMaster ? middle : middle + side * Math.min(0.28, room / Math.max(1, replicas.length));
        const lag = Math.min(LAG_MAX, Math.log10(1 + (member.figures.lagBytes ?? 0)) * 5);
        this.#dot(member, isMaster, at(isMaster ? RADIUS + out : REPLICAS + (out && 24) + lag, turned), isNamed, size);
        seen.add(member.pod);
      }
    }
    for (const [pod, dot] of this.members) {
      if (!seen.has(pod)) {
        dot.remove();
        this.members.delete(pod);
      }
    }
  }

  #dot(member, isMaster, [x, y], isNamed, size) {
    let dot = this.members.get(member.pod);
    if (!dot) {
      dot = s("g", {}, s("circle"), s("path", { d: "M-4 -4L4 4M-4 4L4 -4" }), s("text"), s("title"));
      this.members.set(member.pod, dot);
      this.dots.append(dot);
    }
    const [circle, , name, title] = dot.children;
    dot.setAttribute("class", `member ${isMaster ? "master" : "replica"} ${health(member)} ${colour(member.shard.shard)}`);
    dot.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
    circle.setAttribute("r", isMaster ? size : 0.8 * size);
    name.setAttribute("y", y < 0 && !isMaster ? -12 : 20);
    name.textContent = isNamed && !isMaster ? member.pod : "";
    title.textContent = `${member.pod}: ${member.role ?? "no role"}, ${stateText(member)}`;
  }
}
