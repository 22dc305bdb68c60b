// The member table, which also makes the ring's information available to screen readers.

import { fullness, health, stateText } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, count, percent } from "./format.js";

const COLUMNS = [
  ["Commands/s", ({ figures }) => count(figures.commandsPerSecond)],
  ["Keys", ({ figures }) => count(figures.keys)],
  ["Memory", ({ figures }) => bytes(figures.memoryUsed)],
  ["Memory %", (member) => percent(fullness(member))],
  ["Hit rate", ({ figures }) => percent(figures.hitRatio)],
  ["Evicted/s", ({ figures }) => count(figures.evictedPerSecond)],
  ["Lag", ({ role, figures }) => (role === "master" ? "" : bytes(figures.lagBytes))],
  ["Restarts", ({ restarts }) => restarts ?? "–"],
];

function place(member, nodes) {
  const node = nodes[member.node];
  const state = !node ? "" : !node.isReady ? ", not ready" : node.isCordoned ? ", cordoned" : "";
  return `${member.node ?? "–"}${node?.zone ? ` (${node.zone})` : ""}${state}`;
}

/** Build the table. `order` creates the operation button for a member. */
export function memberTable(cluster, order) {
  const isSynchronous = cluster.shards.some((shard) => shard.durability);
  return h("table", {},
    h("thead", {}, h("tr", {}, ["Shard", "Slots", ...(isSynchronous ? ["Durability"] : []), "Pod", "Role", "State", "Node (zone)", ...COLUMNS.map(([name]) => name), "Actions"].map((name) => h("th", { scope: "col" }, name)))),
    h("tbody", {}, cluster.shards.flatMap((shard) => {
      const members = cluster.members.filter((member) => member.shard.shard === shard.shard);
      members.sort((one, other) => (other.role === "master") - (one.role === "master"));
      return members.map((member, row) => h("tr", { class: health(member) },
        h("td", {}, row ? "" : shard.shard), h("td", {}, row ? "" : shard.slots ?? "none"),
        isSynchronous && h("td", {}, row ? "" : shard.durability ?? "–"),
        h("th", { scope: "row" }, member.pod), h("td", {}, member.role ?? "–"), h("td", { class: "state" }, stateText(member)),
        h("td", {}, place(member, cluster.nodes)), COLUMNS.map(([, read]) => h("td", { class: "number" }, read(member))),
        h("td", {}, member.state === "InSync" && order(member))));
    })));
}

/** Group the members by zone and node, to show what a node or zone failure would affect. */
export function nodeView(cluster) {
  const names = [...new Set(cluster.members.map((member) => member.node ?? ""))].sort((one, other) =>
    (cluster.nodes[one]?.zone ?? "").localeCompare(cluster.nodes[other]?.zone ?? "") || one.localeCompare(other));
  return h("ul", { class: "nodes" }, names.map((name) => {
    const node = cluster.nodes[name] ?? {};
    const state = node.isReady === false ? "not ready" : node.isCordoned ? "cordoned" : "";
    return h("li", { class: node.isReady === false ? "bad" : "" },
      h("h3", {}, name || "Unscheduled", node.zone && h("small", {}, ` zone ${node.zone}`), state && h("strong", {}, ` ${state}`)),
      h("ul", {}, cluster.members.filter((member) => (member.node ?? "") === name).map((member) =>
        h("li", { class: `${health(member)} ${member.role === "master" ? "master" : ""}` }, `${member.pod} ${member.role ?? ""} ${stateText(member)}`))));
  }));
}
