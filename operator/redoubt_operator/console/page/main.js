// The page's entry point: selects a cluster, subscribes to its changes and updates the sections.

import { answers } from "./summary.js";
import { showDetails } from "./details.js";
import { Cluster } from "./cluster.js";
import { showCurve } from "./curve.js";
import { h } from "./dom.js";
import { pastHour } from "./history.js";
import { memberTable, nodeView } from "./members.js";
import { operationButton } from "./operations.js";
import { RelatedTable } from "./related.js";
import { Ring } from "./ring.js";
import { timeline } from "./timeline.js";

const HOUR_EVERY_MS = 30_000;
const CLOSER_EVERY_MS = 5_000;
const FLEET_EVERY_MS = 5_000;

const main = document.getElementById("main");
const picker = document.getElementById("clusters");
const connection = document.getElementById("connection");
let leave = () => {};

async function read(path) {
  const answer = await fetch(path);
  if (!answer.ok) throw new Error(await answer.text());
  return answer.json();
}

/** Call a function periodically until stopped. Errors appear at the top of the page. */
function regularly(task, everyMs) {
  const run = () => task().catch((error) => { connection.textContent = error.message; });
  run();
  const timer = setInterval(run, everyMs);
  return () => clearInterval(timer);
}

/** Defer work until the second frame, so that it does not delay the first paint. */
const afterPicture = (task) => requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(task)));

class Page {
  constructor(namespace, name) {
    this.name = name;
    this.path = `api/clusters/${namespace}/${name}`;
    this.ring = new Ring();
    this.tables = [new RelatedTable("backups"), new RelatedTable("users")];
    this.parts = {
      answers: h("div"), nodes: h("div", { hidden: true }), members: h("div", { class: "wide", tabindex: 0, role: "region", "aria-label": "Members" }),
      hour: h("div", { class: "hour" }), closer: h("div", { class: "wide", tabindex: 0, role: "region", "aria-label": "Latency and memory" }), timeline: h("ol", { class: "timeline", tabindex: 0, "aria-label": "Events" }),
      curve: h("section", { hidden: true }), orders: h("span"), result: h("p", { role: "status", class: "result" }),
    };
    const { parts } = this;
    const view = h("button", { type: "button", "aria-pressed": "false", onclick: () => this.#toggleView(view) }, "By node");
    const steps = h("input", { id: "steps", type: "checkbox", onchange: () => this.#showTimeline() });
    this.steps = steps;
    const closer = h("details", { ontoggle: () => this.#toggleDetails(closer.open) }, h("summary", {}, "Latency, slow log and memory"), parts.closer);
    main.replaceChildren(
      h("h1", {}, name, h("small", {}, ` namespace ${namespace}`)),
      h("div", { class: "first" },
        h("section", { "aria-label": "Slot map" }, this.ring.element, parts.nodes, h("p", {}, view, " ", parts.orders), parts.result),
        h("section", { "aria-label": "Summary" }, parts.answers)),
      h("section", {}, h("h2", {}, "Members"), parts.members),
      parts.curve,
      ...this.tables.map((table) => table.element),
      h("section", {}, closer),
      h("section", {}, h("h2", {}, "Last hour"), parts.hour),
      h("section", {}, h("h2", {}, "Events"), h("p", {}, steps, " ", h("label", { for: "steps" }, "Show all operator actions")), parts.timeline));
    this.#follow();
  }

  #follow() {
    const stream = new EventSource(`${this.path}/stream`);
    stream.addEventListener("cluster", (event) => this.#show(new Cluster(JSON.parse(event.data))));
    stream.addEventListener("gone", () => { location.hash = ""; });
    stream.onopen = () => { connection.textContent = ""; };
    stream.onerror = () => { connection.textContent = "Lost the connection to the operator. Reconnecting …"; };
    this.stopHour = () => {};
    this.stopCloser = () => {};
    this.stream = stream;
  }

  leave() {
    this.isLeft = true;
    this.stream.close();
    this.stopHour();
    this.stopCloser();
  }

  #show(cluster) {
    const isFirst = !this.cluster;
    this.cluster = cluster;
    this.ring.update(cluster);
    this.parts.answers.replaceChildren(answers(cluster));
    if (isFirst) afterPicture(() => this.#begin());
    else this.#showMore();
  }

  #begin() {
    if (this.isLeft) return;
    this.#showMore();
    this.stopHour = regularly(async () => { this.past = await read(`${this.path}/hour`); this.#showHour(); }, HOUR_EVERY_MS);
  }

  #showMore() {
    const { cluster, parts } = this;
    const onResult = (text) => { parts.result.textContent = text; };
    parts.nodes.replaceChildren(nodeView(cluster));
    showCurve(parts.curve, cluster.status.cache);
    for (const table of this.tables) table.update(cluster);
    // Do not replace a button that is in use.
    if (!parts.members.contains(document.activeElement)) {
      parts.members.replaceChildren(memberTable(cluster, (member) =>
        operationButton(cluster, "Promote", { order: "switchover", where: `${member.shard.shard}/${member.pod}` }, onResult)));
    }
    const isPaused = cluster.conditions.Paused?.status === "True";
    const possible = `${isPaused} ${cluster.hasOldPods}`;
    if (possible !== this.possible) {
      this.possible = possible;
      parts.orders.replaceChildren(
        operationButton(cluster, "Rebalance", { order: "rebalance" }, onResult), " ",
        operationButton(cluster, isPaused ? "Resume" : "Pause", { order: isPaused ? "resume" : "pause" }, onResult), " ",
        operationButton(cluster, "Back up", { order: "backup" }, onResult), " ",
        cluster.hasOldPods ? operationButton(cluster, "Update Pods", { order: "approve" }, onResult) : "");
    }
    this.#showTimeline();
  }

  #showHour() {
    this.parts.hour.replaceChildren(...pastHour(this.past, this.cluster));
  }

  #showTimeline() {
    this.parts.timeline.replaceChildren(...timeline(this.cluster?.timeline ?? [], this.steps.checked));
  }

  #toggleView(view) {
    const isByNode = this.parts.nodes.hidden;
    this.parts.nodes.hidden = !isByNode;
    this.ring.element.toggleAttribute("hidden", isByNode);
    view.setAttribute("aria-pressed", String(isByNode));
  }

  #toggleDetails(isOpen) {
    this.stopCloser();
    let before;
    this.stopCloser = isOpen ? regularly(async () => {
      const now = await read(`${this.path}/close-up`);
      this.parts.closer.replaceChildren(...showDetails(this.name, now, before));
      before = now;
    }, CLOSER_EVERY_MS) : () => {};
  }
}

function showFleet({ leader, clusters }) {
  const hasSites = clusters.some(({ site }) => site);
  const columns = ["Namespace", "Name", "Phase", "Members", "Memory", ...(hasSites ? ["Site"] : []), "Status"];
  const rows = clusters.map(({ namespace, name, phase, members, memory, site, message }) => h("tr", { class: phase === "Running" ? "good" : "coming" },
    h("td", {}, namespace), h("th", { scope: "row" }, h("a", { href: `#${namespace}/${name}` }, name)), h("td", { class: "state" }, phase ?? "–"), h("td", {}, members ?? "–"), h("td", {}, memory ?? "–"), hasSites && h("td", {}, site ?? "–"), h("td", {}, message ?? "")));
  const standby = leader && h("p", {}, `This operator Pod is on standby. Connect to the leader: `, h("code", {}, `kubectl port-forward -n NAMESPACE pod/${leader} 8081`));
  main.replaceChildren(h("h1", {}, "Clusters"), standby || (rows.length
    ? h("div", { class: "wide", tabindex: 0, role: "region", "aria-label": "Clusters" }, h("table", {}, h("thead", {}, h("tr", {}, columns.map((name) => h("th", { scope: "col" }, name)))), h("tbody", {}, rows)))
    : h("p", {}, "No clusters found. To create a cluster, run ", h("code", {}, "kubectl apply -f manifests/samples/cluster.yaml"))));
}

/** Refresh the cluster list. If there is only one cluster, show that cluster. */
async function readFleet() {
  const fleet = await read("api/clusters");
  connection.textContent = "";
  const names = fleet.clusters.map(({ namespace, name }) => `${namespace}/${name}`);
  const chosen = location.hash.slice(1);
  if ([...picker.options].map((one) => one.value).join() !== ["", ...names].join()) {
    picker.replaceChildren(h("option", { value: "" }, "All clusters"), ...names.map((name) => h("option", { value: name }, name)));
  }
  picker.value = names.includes(chosen) ? chosen : "";
  if (!chosen && names.length === 1 && !readFleet.isOver) location.replace(`#${names[0]}`);
  else if (!chosen) showFleet(fleet);
  readFleet.isOver = names.length > 0;
}

function go() {
  leave();
  const [namespace, name] = location.hash.slice(1).split("/");
  picker.value = name ? `${namespace}/${name}` : "";
  document.title = name ? `${name} – Redoubt` : "Redoubt";
  if (name) {
    const page = new Page(namespace, name);
    leave = () => page.leave();
  } else {
    leave = () => {};
    readFleet().catch((error) => { connection.textContent = error.message; });
  }
}

picker.addEventListener("change", () => { location.hash = picker.value; });
window.addEventListener("hashchange", go);
regularly(readFleet, FLEET_EVERY_MS);
if (location.hash) go();
