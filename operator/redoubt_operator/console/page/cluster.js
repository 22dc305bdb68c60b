// The page's model of a cluster, built from the resource's status (docs/reference/api.md).

export const SLOTS = 16384;
const WELL = ["Serving", "InSync"];
const COMING = ["Syncing", "Loading", "Starting", "Awaiting", "Yielding", "Pending", "Resuming"];

/** Parse slots such as "0-5460 6000" into [first, last] pairs. */
export function ranges(text) {
  return (text ?? "").split(/[\s,]+/).filter(Boolean).map((part) => {
    const [first, last] = part.split("-").map(Number);
    return [first, last ?? first];
  });
}

const isIndexing = (member) => member.indexedPercent != null;

/** For a member, Serving only means that the member is the master. The shard says whether it answers. */
const stateOf = (member) => (member.state === "Serving" && member.shard.state === "ClusterDown" ? "ClusterDown" : member.state);

/** Return a member's state, with the progress of its index rebuild. */
export const stateText = (member) => `${stateOf(member)}${isIndexing(member) ? `, indexing ${member.indexedPercent} %` : ""}`;

/** Return a member's health: "good", "coming" or "bad". */
export function health(member) {
  const state = stateOf(member);
  if (WELL.includes(state)) return isIndexing(member) ? "coming" : "good";
  return COMING.includes(state) ? "coming" : "bad";
}

export class Cluster {
  constructor(document) {
    Object.assign(this, document);
    this.shards = (this.status.shards ?? []).map((shard) => ({ ...shard, ranges: ranges(shard.slots) }));
    this.members = this.shards.flatMap((shard) =>
      (shard.members ?? []).map((member) => ({ ...member, shard, figures: this.figures[member.pod] ?? {} })));
    this.conditions = Object.fromEntries((this.status.conditions ?? []).map((one) => [one.type, one]));
  }

  get masters() {
    return this.members.filter((member) => member.role === "master");
  }

  get replicas() {
    return this.members.filter((member) => member.role !== "master");
  }

  /** Return the members that have a metric, the highest value first. */
  by(read) {
    return this.members.filter((member) => read(member) != null).sort((one, other) => read(other) - read(one));
  }

  sum(members, name) {
    return members.reduce((total, member) => total + (member.figures[name] ?? 0), 0);
  }
}

/** Return used memory as a fraction of maxmemory, or undefined without a limit. */
export const fullness = ({ figures }) => (figures.memoryMax ? figures.memoryUsed / figures.memoryMax : undefined);
