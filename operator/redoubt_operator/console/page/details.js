// Latencies, users, indexes and slow commands, queried from the members while the details section is open.
//
// Members report counters since their start, so the page shows the difference between two responses.

import { h } from "./dom.js";
import { bytes, clock, count, duration, percent } from "./format.js";
import { usageByPrefix } from "./prefixes.js";

const PARTS = { keys: "Keys", expires: "TTLs", values: "Values", buffers: "Buffers", startup: "Startup", fragmentation: "Fragmentation" };

/** Return a latency quantile from cumulative buckets: [[upper bound, count], ...]. */
function quantile(buckets, before, share) {
  const counts = buckets.map(([bound, number], at) => [bound, number - (before?.[at]?.[1] ?? 0)]);
  const all = counts.at(-1)?.[1] ?? 0;
  return all ? counts.find(([, number]) => number >= share * all)[0] : undefined;
}

function latency(buckets, before) {
  const ends = [0.5, 0.99].map((share) => quantile(buckets, before, share));
  return ends[0] == null ? "–" : ends.map(duration).join(" / ");
}

function latencies(pod, now, before) {
  return Object.entries(now.latency ?? {}).map(([kind, buckets]) => h("td", { class: "number" }, latency(buckets, before?.latency?.[kind])));
}

function searchIndexes(pods, before) {
  const rows = pods.flatMap(([pod, one]) => Object.entries(one.indexes ?? {}).map(([index, { documents, sizeBytes, progress }]) =>
    h("tr", {}, h("th", { scope: "row" }, pod), h("td", {}, index),
      [count(documents), bytes(sizeBytes), `${Math.floor(100 * progress)}%`, latency(one.searchLatency ?? [], before?.[pod]?.searchLatency)]
        .map((text) => h("td", { class: "number" }, text)))));
  const columns = ["Pod", "Index", "Documents", "Memory", "Backfill", "Queries of the Pod (p50 / p99)"];
  return rows.length ? [
    h("h3", {}, "Search indexes"),
    h("table", {}, h("thead", {}, h("tr", {}, columns.map((name) => h("th", { scope: "col" }, name)))), h("tbody", {}, rows)),
  ] : [];
}

/** Sum each user's connections and rates over the Pods. Throttling is that of the most throttled Pod. */
function userRates(pods, before) {
  const totals = new Map();
  for (const [pod, { users = {}, at }] of pods) {
    const earlier = before?.[pod];
    for (const [user, { connections, ...counters }] of Object.entries(users)) {
      const total = totals.get(user) ?? { connections: 0 };
      totals.set(user, total);
      total.connections += connections;
      for (const [name, value] of earlier?.users ? Object.entries(counters) : []) {
        const rate = Math.max(0, value - (earlier.users[user]?.[name] ?? 0)) / (at - earlier.at);
        total[name] = name === "throttled" ? Math.max(total[name] ?? 0, Math.min(rate, 1)) : (total[name] ?? 0) + rate;
      }
    }
  }
  return [...totals].sort(([, one], [, other]) => other.cpu - one.cpu || other.connections - one.connections);
}

function usageByUser(pods, before) {
  const rows = userRates(pods, before).map(([user, one]) => h("tr", {}, h("th", { scope: "row" }, user),
    [count(one.connections), count(one.commands), percent(one.cpu), bytes(one.input), bytes(one.output), count(one.errors), count(one.denials), percent(one.throttled)]
      .map((text) => h("td", { class: "number" }, text))));
  const columns = ["User", "Connections", "Commands/s", "CPU", "In/s", "Out/s", "Errors/s", "Denials/s", "Throttled"];
  return rows.length ? [
    h("h3", {}, "Usage by user"),
    h("table", {}, h("thead", {}, h("tr", {}, columns.map((name) => h("th", { scope: "col" }, name)))), h("tbody", {}, rows)),
  ] : [];
}

function busiest(now, before) {
  const rows = Object.entries(now.commands ?? {}).map(([name, { calls, seconds }]) => {
    const { calls: callsBefore = 0, seconds: secondsBefore = 0 } = before?.commands?.[name] ?? {};
    return [name, calls - callsBefore, seconds - secondsBefore];
  }).filter(([, calls]) => calls > 0).sort((one, other) => other[2] - one[2]);
  return rows.slice(0, 3).map(([name, calls, seconds]) => `${name.toUpperCase()} ${duration(seconds / calls)}`).join(", ") || "–";
}

export function showDetails(name, now, before) {
  const pods = Object.entries(now).sort(([one], [other]) => one.localeCompare(other, "en", { numeric: true }));
  const slow = pods.flatMap(([pod, one]) => (one.slowCommands ?? []).map((command) => ({ pod, ...command })))
    .sort((one, other) => other.us - one.us).slice(0, 10);
  const hot = pods.flatMap(([pod, { hotSlots }]) => (hotSlots ?? []).map((slot) => ({ pod, ...slot })))
    .sort((one, other) => other.cpuUs - one.cpuUs).slice(0, 5);
  return [
    h("table", {},
      h("caption", {}, `Latency (p50 / p99) ${before ? "since the last refresh" : "since server start"}, clients and memory breakdown`),
      h("thead", {}, h("tr", {}, ["Pod", "Reads", "Writes", "Other", "Top commands by total time (mean)", "Clients", "Blocked", "Compression savings", ...Object.values(PARTS)].map((name) => h("th", { scope: "col" }, name)))),
      h("tbody", {}, pods.map(([pod, one]) => h("tr", {}, h("th", { scope: "row" }, pod),
        one.error && !one.memory ? h("td", { colspan: 7 + Object.keys(PARTS).length }, one.error) : [
          ...latencies(pod, one, before?.[pod]), h("td", {}, busiest(one, before?.[pod])),
          h("td", { class: "number" }, count(one.clients.connected)), h("td", { class: "number" }, count(one.clients.blocked)),
          h("td", { class: "number" }, bytes(one.savedBytes)), ...Object.keys(PARTS).map((part) => h("td", { class: "number" }, bytes(one.memory[part])))])))),
    ...usageByPrefix(name, pods, before),
    ...usageByUser(pods, before),
    ...searchIndexes(pods, before),
    h("h3", {}, "Slow log"),
    slow.length ? h("ol", {}, slow.map(({ pod, at, us, command, arguments: number, pipelined }) =>
      h("li", {}, `${pipelined ? `A pipeline of ${pipelined} commands ending in ${command}` : `${command} with ${number} arguments`} took ${duration(us / 1e6)} on ${pod} at ${clock(at)}`))) : h("p", {}, "No entries."),
    h("h3", {}, "Hot slots"),
    hot.length ? h("ol", {}, hot.map(({ pod, slot, keys, cpuUs }) => h("li", {}, `Slot ${slot} on ${pod}: ${duration(cpuUs / 1e6)} of CPU time, ${count(keys)} keys`)))
      : h("p", {}, "No per-slot statistics. To enable them, set ", h("code", {}, 'spec.config: {cluster-slot-stats-enabled: "yes"}'), "."),
    h("p", {}, "The console never shows key names. To find large and hot keys, run ", h("code", {}, `kubectl redoubt memory ${name} --hot-keys`), "."),
  ];
}
