// Memory, hits, misses and evictions by key prefix. The prefixes are declared, so they reveal no key names.

import { h } from "./dom.js";
import { bytes, count, percent } from "./format.js";

const MISSES = { evicted: "Misses/s: evicted", expired: "Expired", never_stored: "Never stored", unknown: "Unknown cause" };
const RATES = { hits: "Hits/s", ...MISSES, evictions: "Evictions/s" };

/** Sum the sizes over the masters, and the rates over all members, because replicas can serve reads. */
function totals(pods, before) {
  const found = new Map();
  for (const [pod, { prefixes = {}, isMaster, at }] of pods) {
    for (const [prefix, fields] of Object.entries(prefixes)) {
      const total = found.get(prefix) ?? { bytes: 0, keys: 0 };
      found.set(prefix, total);
      for (const name of isMaster ? ["bytes", "keys"] : []) total[name] += fields[name] ?? 0;
      for (const name of Object.keys(RATES)) {
        const grown = fields[name] - before?.[pod]?.prefixes?.[prefix]?.[name];
        if (grown >= 0) total[name] = (total[name] ?? 0) + grown / (at - before[pod].at);
      }
    }
  }
  return [...found].sort(([, one], [, other]) => other.bytes - one.bytes);
}

function row([prefix, one], allBytes) {
  const lookups = Object.keys(MISSES).reduce((sum, cause) => sum + one[cause], one.hits);
  const cells = [bytes(one.bytes), count(one.keys), percent(lookups ? one.hits / lookups : null), ...Object.keys(RATES).map((name) => count(one[name]))];
  return h("tr", {}, h("th", { scope: "row" }, prefix),
    h("td", {}, h("meter", { value: one.bytes / allBytes, "aria-label": `Memory share of ${prefix}` }), ` ${percent(one.bytes / allBytes)}`),
    cells.map((text) => h("td", { class: "number" }, text)));
}

export function usageByPrefix(name, pods, before) {
  const found = totals(pods, before);
  const allBytes = found.reduce((sum, [, one]) => sum + one.bytes, 0) || 1;
  const columns = ["Prefix", "Share", "Memory", "Keys", "Hit ratio", ...Object.values(RATES)];
  return [
    h("h3", {}, "Usage by key prefix (estimated)"),
    found.length > 1
      ? h("table", { "aria-label": "Usage by key prefix" }, h("thead", {}, h("tr", {}, columns.map((title) => h("th", { scope: "col" }, title)))),
        h("tbody", {}, found.map((one) => row(one, allBytes))))
      : h("p", {}, "No prefixes are declared. Find your prefixes with ", h("code", {}, `kubectl redoubt memory ${name}`),
        ", and declare them as in ", h("code", {}, 'spec.config: {key-prefixes: "session: page:"}'), "."),
  ];
}
