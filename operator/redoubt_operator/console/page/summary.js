// The on-call summary: one line for each of the first questions about a cluster.

import { fullness } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, clock, count, duration, percent, since } from "./format.js";

const holds = (condition) => condition?.status === "True";

/** Without any valid spec, the operator keeps the old conditions. Otherwise a blocker reports the spec. */
const isFrozen = ({ phase, blockers }) => phase === "Invalid" && !blockers?.some(({ reason }) => reason === "InvalidSpec");

function isHealthy({ conditions, status, at }) {
  if (isFrozen(status)) return ["bad", "Unknown until the spec is corrected"];
  const ready = conditions.Ready;
  if (!ready) return ["coming", status.message ?? "Not reconciled yet"];
  const lasting = `for ${since(ready.lastTransitionTime, at)}`;
  return holds(ready) ? ["good", `Ready ${lasting}`] : ["bad", `Not ready ${lasting}: ${ready.message}`];
}

function isDataLost({ conditions, status }) {
  const lost = conditions.DataLost;
  if (holds(lost)) return ["bad", lost.message];
  const last = status.lastFailover;
  if (!last) return ["good", "None detected"];
  const gap = last.unavailableSeconds ? ` (${duration(Number(last.unavailableSeconds))} without a master)` : "";
  return ["good", `None detected. Last failover: ${clock(Date.parse(last.at) / 1000)}, ${last.from} → ${last.to}${gap}`];
}

function whatIsFull(cluster) {
  const [fullest] = cluster.by(fullness);
  if (!fullest) return ["good", "No maxmemory limit is set"];
  const share = fullness(fullest);
  const { memoryUsed, memoryMax } = fullest.figures;
  const tone = cluster.conditions.MemoryHealthy?.status === "False" ? "bad" : "good";
  return [tone, `${fullest.pod}: ${percent(share)} (${bytes(memoryUsed)} of ${bytes(memoryMax)})`];
}

function isEvicting(cluster) {
  const evicted = cluster.sum(cluster.masters, "evictedPerSecond");
  const [least] = cluster.by(({ role, figures }) => (role === "master" && figures.hitRatio != null ? 1 - figures.hitRatio : undefined));
  const hits = least ? `. Lowest hit rate: ${percent(least.figures.hitRatio)} (${least.pod})` : "";
  return [evicted ? "coming" : "good", `${evicted ? `${count(evicted)} keys/s` : "None"}${hits}`];
}

function areReplicasBehind(cluster) {
  const { replicas, conditions } = cluster;
  const durability = conditions.DurabilityHealthy;
  if (durability?.status === "False") return ["bad", durability.message];
  if (!replicas.length) return ["coming", "No replicas, so no failover is possible"];
  const synced = replicas.filter((member) => member.state === "InSync").length;
  const [last] = cluster.by(({ figures }) => figures.lagBytes);
  const busy = replicas.filter((member) => member.state === "Busy").length;
  const blocked = busy ? `, ${busy} blocked by a script` : "";
  const lag = last?.figures.lagBytes ? `. Highest lag: ${bytes(last.figures.lagBytes)} (${last.pod})` : "";
  const tone = conditions.ReplicationHealthy?.status === "False" ? "bad" : "good";
  return [tone, `${synced} of ${replicas.length} replicas in sync${blocked}${lag}${durability ? `. ${durability.message}` : ""}`];
}

function whatIsGoingOn({ conditions, status }) {
  if (holds(conditions.Paused)) return ["coming", `Paused: ${conditions.Paused.message}`];
  const working = conditions.Reconciling;
  if (holds(working)) return ["coming", working.message];
  const moved = status.lastRebalance;
  return ["good", moved ? `Idle. Last rebalance: ${moved.message}` : "Idle"];
}

function whatIsWaitedFor({ conditions, status }) {
  const blockers = status.blockers ?? [];
  if (isFrozen(status)) return ["bad", conditions.Stalled?.message ?? status.message];
  if (!blockers.length) return ["good", "None"];
  return ["bad", blockers.map(({ shard, evidence, hint }) =>
    `${shard == null ? "" : `Shard ${shard}: `}${evidence.replace(/\.$/, "")}.${hint ? ` ${hint}` : ""}`).join(" · ")];
}

const QUESTIONS = [
  ["Health", isHealthy],
  ["Data loss", isDataLost],
  ["Highest memory usage", whatIsFull],
  ["Evictions", isEvicting],
  ["Replication", areReplicasBehind],
  ["Operator activity", whatIsGoingOn],
  ["Blockers", whatIsWaitedFor],
];

const line = ({ title, tone, summary, details = [] }) =>
  h("div", { class: tone }, h("dt", {}, title), h("dd", {}, summary,
    details.length > 0 && h("ul", {}, details.map((detail) => h("li", { class: detail.tone }, detail.text)))));

/** Build the summary. The operator words the overview's entries, which the kubectl plugin shows too. */
export function answers(cluster) {
  const fixed = QUESTIONS.map(([title, answer]) => {
    const [tone, summary] = answer(cluster);
    return { title, tone, summary };
  });
  return h("dl", { class: "answers" }, [...fixed, ...cluster.overview].map(line));
}
