"""The overview entry for `status.sites`: this site's role, the primary site, the link and the lag.

Any field of `status.sites` can be absent. The cluster lists and `kubectl redoubt promote` use the same words.
"""

from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.ages import format_duration
from redoubt_operator.kubectl.overview.entry import Detail, Entry, Tone, entry, most_urgent
from redoubt_operator.plan.core.messages import sentences

SITE_CONDITIONS: Final = ("SitesLinked", "PrimarySiteApplied", "SwitchoverReady")
LAG_HIGH_S: Final = 30  # The threshold of the alert RedoubtSiteLags.
LINK_TONES: Final = {"Up": Tone.GOOD, "Syncing": Tone.WAITING, "Down": Tone.BAD}
SITE_REQUESTS: Final = {"lastPromotion": "forced promotion", "lastResync": "resync"}


def sites_entry(status: Json) -> Entry | None:
    """Return the entry, or None for a cluster without sites."""
    sites = status.get("sites") or {}
    conditions = [one for one in status.get("conditions") or () if one["type"] in SITE_CONDITIONS]
    if not sites and not conditions:
        return None
    # The link of a hibernated cluster is down on purpose.
    if status.get("phase") in ("Hibernating", "Hibernated"):
        return entry("Sites", Tone.NEUTRAL, sentences(_role(sites), "The link stops during hibernation"))
    problems = [
        Detail(Tone.WAITING, sentences(f"{one['reason']}: {one['message']}"))
        for one in conditions
        if one["status"] != "True"
    ]
    # At a primary site, completeUntil dates from the forced promotion, and the shard has newer writes.
    is_dated = sites.get("role") != "Primary"
    shards = [Detail(_tone(one), shard_text(one, is_dated)) for one in sites.get("shards") or ()]
    unhealthy = most_urgent([one for one in shards if one.tone is not Tone.GOOD], "shards")
    tone = Tone.BAD if sites.get("role") == "Promoting" else _tone(sites)
    summary = sentences(_role(sites), link_text(sites).capitalize())
    return entry("Sites", tone, summary, [*problems, *unhealthy, *_requests(sites)])


def site_cell(status: Json) -> str:
    """Summarize the site for a list of clusters, or return an empty string for a cluster without sites."""
    sites = status.get("sites")
    if not sites:
        return ""
    role = sites.get("role", "Unknown")
    source = f" of {sites['primary']}" if role == "Standby" and sites.get("primary") else ""
    return f"{role}{source}, {link_text(sites)}"


def link_text(row: Json) -> str:
    """Describe the link and the lag of a site or a shard, as in `link down, lag 30s or more`."""
    link = f"link {row.get('link', 'unknown').lower()}"
    if "lagSeconds" not in row:
        return link
    # The operator rounds the lag down.
    lag_s = row["lagSeconds"]
    return f"{link}, lag {format_duration(lag_s)} or more" if lag_s else f"{link}, lag under 1s"


def shard_text(row: Json, is_dated: bool = True) -> str:
    """Describe a row of `status.sites.shards`. `is_dated` adds the time of its data."""
    until = is_dated and row.get("completeUntil")
    complete = f"Data complete until {until}" if until else ""
    return sentences(f"Shard {row.get('shard')}: {link_text(row)}", complete)


def _role(sites: Json) -> str:
    primary = sites.get("primary", "unknown")
    epoch = f"site epoch {sites['epoch']}" if sites.get("epoch") else "never linked"
    match sites.get("role"):
        case "Primary":
            return f"Primary. This site, {primary}, accepts writes ({epoch})"
        case "Standby":
            return f"Standby, read-only. The primary site is {primary} ({epoch})"
        case "Promoting":
            return f"Promoting. No site accepts writes until the promotion ends ({epoch})"
    return "The role of this site is unknown"


def _tone(row: Json) -> Tone:
    tone = LINK_TONES.get(row.get("link", ""), Tone.WAITING)
    return Tone.WAITING if tone is Tone.GOOD and row.get("lagSeconds", 0) >= LAG_HIGH_S else tone


def _requests(sites: Json) -> list[Detail]:
    """Describe the last requests. A result stays in the status, so an old refusal must not look urgent."""
    return [
        Detail(
            Tone.WAITING if last.get("result") == "Accepted" else Tone.NEUTRAL,
            sentences(f"Last {what}{_at(last)}: {last.get('result')}", last.get("message", "")),
        )
        for field, what in SITE_REQUESTS.items()
        if (last := sites.get(field))
    ]


def _at(request: Json) -> str:
    return f" at {request['at']}" if request.get("at") else ""
