// The collapsible tables of a cluster's backups and RedoubtUsers.

import { h } from "./dom.js";
import { bytes, clock } from "./format.js";

const name = (row) => h("th", { scope: "row" }, row.name);
const state = (row) => h("td", { class: "state" }, row.state);
const message = (row) => h("td", { class: "message" }, row.message);

const KINDS = {
  backups: {
    title: "Backups", first: "newest",
    columns: { Name: name, Phase: state, Since: (row) => h("td", {}, clock(row.at)), Size: (row) => h("td", {}, bytes(row.storedBytes)), Message: message },
  },
  users: { title: "RedoubtUsers", first: "first", columns: { Name: name, State: state, Message: message } },
};

/** A section that keeps its elements, so that an update does not close it. It is hidden without rows. */
export class RelatedTable {
  constructor(kind) {
    this.kind = kind;
    this.title = h("summary");
    this.table = h("div", { class: "wide", tabindex: 0, role: "region", "aria-label": KINDS[kind].title });
    this.element = h("section", { hidden: true }, h("details", {}, this.title, this.table));
  }

  update(cluster) {
    const { total = 0, rows = [] } = cluster.related[this.kind] ?? {};
    // Unchanged rows stay, so that a person can select and copy a name.
    const shown = JSON.stringify([total, rows]);
    if (shown === this.shown) return;
    this.shown = shown;
    const { title, first, columns } = KINDS[this.kind];
    this.element.hidden = !total;
    this.title.textContent = `${title} (${total})`;
    this.table.replaceChildren(h("table", {},
      rows.length < total && h("caption", {}, `The ${first} ${rows.length} of ${total}`),
      h("thead", {}, h("tr", {}, Object.keys(columns).map((column) => h("th", { scope: "col" }, column)))),
      h("tbody", {}, rows.map((row) => h("tr", { class: row.tone }, Object.values(columns).map((cell) => cell(row)))))));
  }
}
