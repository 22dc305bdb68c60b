"""What people and their tools hold on to, collected from the code at hand as names in a JSON document.

    python -m tests.compatibility.surface tests/compatibility/<commit>/surface.json

`test_surface.py` collects it anew and compares: what a release had may get company and may not go, so a new
name needs no change here. It is looked at from outside where that is possible: help texts, exit codes,
answers of running servers, objects that the operator makes, generated pages. The list in words is in
`docs/reference/compatibility.md`.
"""

from __future__ import annotations

import ast
import contextlib
import importlib.util
import io
import json
import re
import runpy
import sys
import time
import tomllib
import urllib.request
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from unittest import mock

import yaml

from redoubt_operator.model import names
from redoubt_operator.model.conditions import CONDITIONS
from redoubt_operator.plan.core import conditions
from redoubt_operator.telemetry.metrics import Metrics
from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S, ROOT, Connection, server_process
from tests.compatibility.contents import plain
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.runtime.test_reconciler import KEY, world

Json = dict[str, Any]

FLAG = re.compile(r"(?<![\w-])--?[a-zA-Z0-9][\w-]*")
# What a program's own module is called with, and numbers in the explanations.
NO_FLAGS = {"-m", "-1"}
REASON = re.compile(r"([A-Z][a-z]+)+")
VARIABLE = re.compile(r"(?:REDOUBT|REDISCLI|POD)_[A-Z_]+")
ANY_NAME = re.compile(r"^(cmdstat_|errorstat_|latency_percentiles_usec_)\w+")
# Only some commands are timed.
DURATIONS_SAMPLED_WITHIN = 1_000
SERIES = re.compile(r"^(\w+)(?:\{(.*)\})? ", re.MULTILINE)
LABEL = re.compile(r'(\w+)="')
# Whatever the page says of a generated table, its first cells are `name` | form.
ROW = re.compile(r"^\| `([\w.-]+)`[^|]* \| ([^|]+) \|", re.MULTILINE)

# Command lines of the programs, with the documented `python -m` ones; each tells its flags and ends at once.
HELP = (
    "redoubt-cli --help",
    "redoubt-operator --help",
    "kubectl-redoubt status --help",
    "kubectl-redoubt switchover --help",
    "kubectl-redoubt rebalance --help",
    "devcluster --help",
    *(f"devcluster {verb} --help" for verb in (
        "up", "down", "status", "kubeconfig", "build", "logs", "kill", "freeze", "thaw", "isolate",
        "heal-network", "lose-node", "restore-node",
    )),
    *(f"bench.{name} --help" for name in (
        "crash", "hot_path", "latency", "move_kills", "operator_times", "pauses", "persistence", "server",
        "slot_moves", "snapshots", "soak",
    )),
)  # fmt: skip
MODULES = (
    "redoubt.reference",
    "redoubt_operator.api_reference",
    "redoubt_operator.generated",
    "tests.judges",
)
EXITS = (
    "redoubt-server --version",
    "redoubt-server --help",
    "redoubt-server --no-such-directive 1",
    "redoubt-server no-such-file.conf",
    "redoubt-cli --version",
    "redoubt-cli --no-such-option",
    "redoubt-operator --version",
    "redoubt-operator --no-such-option",
    "kubectl-redoubt",
    "devcluster --no-such-option",
    "devcluster --state no-such-folder kubeconfig",
)


def called(line: str) -> tuple[int, str]:
    """Run a command line in this process; return its exit code and what it printed."""
    name, *arguments = line.split()
    scripts = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    said = io.StringIO()
    with (
        mock.patch.object(sys, "argv", [name, *arguments]),
        contextlib.redirect_stdout(said),
        contextlib.redirect_stderr(said),
    ):
        try:
            if name in scripts:
                module, _, function = scripts[name].partition(":")
                code = getattr(importlib.import_module(module), function)()
            else:
                runpy.run_module(name, run_name="__main__", alter_sys=True)
                code = 0
        except SystemExit as end:
            code = end.code
    return (code or 0) if not isinstance(code, str) else 1, said.getvalue()


def programs() -> Json:
    """Flags by command line, and exit codes."""
    return {
        "flags": {line: sorted(set(FLAG.findall(called(line)[1])) - NO_FLAGS) for line in HELP},
        "modules": [name for name in MODULES if importlib.util.find_spec(name)],
        "exit codes": {line: called(line)[0] for line in EXITS},
    }


# --- the server --------------------------------------------------------------------------------------------


def server() -> Json:
    """Everything that running servers tell: a master with a replica, that replica, a node of a cluster."""
    metrics = [free_port() for _ in range(3)]
    log = ("--appendonly", "yes", "--maxmemory-policy", "allkeys-lfu")
    with (
        server_process("--metrics-port", str(metrics[0]), *log) as master,
        server_process(
            "--metrics-port", str(metrics[1]), "--replicaof", "127.0.0.1", str(master.port)
        ) as replica,
        server_process("--metrics-port", str(metrics[2]), "--cluster-enabled", "yes") as node,
    ):
        clients = [each.connect() for each in (master, replica, node)]
        clients[0].ask("SET", "key", "v", "EX", 1000)
        clients[0].ask("NO-SUCH-COMMAND")
        for _ in range(DURATIONS_SAMPLED_WITHIN):
            clients[0].ask("GET", "key")
        while b"master_link_status:up" not in clients[1].ask("INFO", "replication"):
            time.sleep(0.05)
        info: dict[str, set[str]] = {}
        for client in clients:
            for section, fields in info_fields(client).items():
                info.setdefault(section, set()).update(fields)
        series: dict[str, set[str]] = {}
        for port in metrics:
            for name, labels in scraped(port).items():
                series.setdefault(name, set()).update(labels)
        return {
            "commands": command_options(clients[0]),
            "directives": sorted(map(plain, clients[0].ask("CONFIG", "GET", "*")[::2])),
            "INFO": sorted_values(info),
            "metrics": sorted_values(series),
            "exit code after SIGTERM": replica.terminate(),
        }


def sorted_values(found: dict[str, set[str]]) -> Json:
    return {name: sorted(values) for name, values in sorted(found.items())}


def info_fields(client: Connection) -> dict[str, set[str]]:
    """Return the fields by section; `db0:keys=1,...` is `db0.keys` and so on, `cmdstat_set` any command."""
    found: dict[str, set[str]] = {}
    section = ""
    for line in client.ask("INFO", "everything").decode().splitlines():
        if line.startswith("# "):
            section = line[2:]
        elif line:
            name, _, value = line.partition(":")
            name = ANY_NAME.sub(r"\1*", name)
            found.setdefault(section, set()).add(name)
            inner = [part.partition("=")[0] for part in value.split(",") if "=" in part]
            found[section].update(f"{name}.{part}" for part in inner)
    return found


def scraped(port: int) -> dict[str, set[str]]:
    """Return the series of /metrics with their labels; the probes' paths have to answer, too."""
    for path in ("livez", "readyz"):
        with contextlib.suppress(urllib.request.HTTPError):  # not ready is an answer
            urllib.request.urlopen(f"http://127.0.0.1:{port}/{path}", timeout=PROCESS_TIMEOUT_S).close()
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=PROCESS_TIMEOUT_S) as answer:
        text = answer.read().decode()
    found: dict[str, set[str]] = {}
    for name, labels in SERIES.findall(text):
        found.setdefault(name, set()).update(LABEL.findall(labels))
    return found


def command_options(client: Connection) -> Json:
    """Return the words that each command and subcommand knows, by its name."""
    found: Json = {}

    def add(documented: list[Any]) -> None:
        for name, rows in zip(documented[::2], documented[1::2], strict=True):
            about = dict(zip(rows[::2], rows[1::2], strict=True))
            found[plain(name)] = sorted(set(tokens(about.get(b"arguments", []))))
            add(about.get(b"subcommands", []))

    add(client.ask("COMMAND", "DOCS"))
    return dict(sorted(found.items()))


def tokens(arguments: list[Any]) -> list[str]:
    found = []
    for rows in arguments:
        about = dict(zip(rows[::2], rows[1::2], strict=True))
        found += [plain(about[b"token"])] if b"token" in about else []
        found += tokens(about.get(b"arguments", []))
    return found


# --- the operator ------------------------------------------------------------------------------------------


def operator() -> Json:
    """The resource, what is said about it, and the objects that are made for it."""
    metrics = Metrics()
    metrics.watch_queue(lambda: 0, lambda: 0)
    metrics.watch_pods(list)
    [resource] = documents([ROOT / "manifests" / "crd.yaml"])
    [version] = [one for one in resource["spec"]["versions"] if one["name"] == names.VERSION]
    named = {**vars(names), **vars(conditions)}
    return {
        "resource": {
            "names": resource["spec"]["names"],
            "version": version["name"],
            "subresources": version["subresources"],
            "columns": [column["name"] for column in version["additionalPrinterColumns"]],
            "fields": fields(version["schema"]["openAPIV3Schema"]),
        },
        "labels and annotations": sorted(
            {value for value in named.values() if isinstance(value, str) and value.startswith("redoubt.dev/")}
        ),
        "reasons": sorted(reasons()),
        "metrics": re.findall(r"^# TYPE (\w+)", metrics.render().decode(), re.MULTILINE),
        "objects": made_objects(),
    }


def documents(paths: Iterable[Path]) -> list[Json]:
    return [each for path in paths for each in yaml.safe_load_all(path.read_text()) if each]


def fields(schema: Json, path: str = "") -> Json:
    """Return each field of a schema with its type and, where there are some, its choices."""
    found: Json = {}
    for name, field in schema.get("properties", {}).items():
        where = f"{path}.{name}" if path else name
        found[where] = [field.get("type", "quantity"), *field.get("enum", [])]
        found |= fields(field, where) | fields(field.get("items", {}), f"{where}[]")
    return found


def constants(folder: str, is_wanted: Callable[[str], Any]) -> set[str]:
    """Return the texts of a kind that stand in the sources of a folder."""
    return {
        node.value
        for path in (ROOT / folder).rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and is_wanted(node.value)
    }


def reasons() -> set[str]:
    """Return the words by which conditions, blockers and Events are told apart, and others of their form."""
    words = constants("operator", REASON.fullmatch) | CONDITIONS.keys()
    results = {"Accepted", "Done", "Refused", "Failed"} & words
    return words | {f"{order}{result}" for order in {"Switchover", "Rebalance"} & words for result in results}


def made_objects() -> Json:
    """Return what the operator makes for a cluster with volumes: names, labels, annotations, ports."""

    made_at: Json = {}

    async def make() -> None:
        async with world({"shards": 1, "replicasPerShard": 1, "storage": {"size": "1Gi"}}) as made:
            for _ in range(3):
                await made.reconciler.reconcile(KEY)
            made_at.update(made.api.objects)

    run(make())
    found: Json = {}
    for path, manifest in made_at.items():
        metadata, spec = manifest["metadata"], manifest.get("spec", {})
        kind = path.split("/")[-2]
        if kind in ("redoubtclusters", "events"):
            continue
        containers = spec.get("containers", [])
        ports = [port for each in [spec, *containers] for port in each.get("ports", [])]
        found[f"{kind}/{metadata['name']}"] = {
            "labels": sorted(metadata.get("labels", {})),
            "annotations": sorted(metadata.get("annotations", {})),
            "containers": [each["name"] for each in containers],
            "ports": {port["name"]: port.get("port") or port["containerPort"] for port in ports},
            "keys": sorted(manifest.get("data") or manifest.get("stringData") or []),
        }
    return found


# --- what is installed, and everything together ------------------------------------------------------------


def installation() -> Json:
    """The charts' values, and the objects of manifests/, which are those of the charts."""
    charts = sorted((ROOT / "charts").glob("*/values.schema.json"))
    objects = documents(sorted((ROOT / "manifests").glob("*.yaml")))
    return {
        "chart values": {path.parent.name: fields(json.loads(path.read_text())) for path in charts},
        "manifests": sorted(
            f"{each['kind']}/{each['metadata']['name']}" for each in objects if "metadata" in each
        ),
    }


def pages() -> Json:
    """What only a table says: the choices that a directive has, and metrics that are not always there."""
    directives = ROW.findall((ROOT / "docs" / "reference/configuration.md").read_text())
    return {
        "choices": {
            name: form.split(", ")
            for name, form in directives
            if re.fullmatch(r"[\w, -]+", form) and ", " in form
        },
        "metrics": dict(ROW.findall((ROOT / "docs" / "reference/metrics.md").read_text())),
    }


def variables() -> list[str]:
    """Return the variables of the environment that the programs read."""
    folders = ("server", "operator", "devcluster", "bench", "campaigns")
    return sorted(set().union(*(constants(folder, VARIABLE.fullmatch) for folder in folders)))


PARTS: dict[str, Callable[[], Any]] = {
    "programs": programs,
    "variables": variables,
    "server": server,
    "operator": operator,
    "installation": installation,
    "pages": pages,
}


def told(words: list[str]) -> list[str]:
    """Leave of all words of the operator those that people read, in the pages or in a status."""
    writers = (
        "plan/core/conditions",
        "plan/status/cluster_conditions",
        "plan/status/health_conditions",
        "plan/status/events",
        "model/slot_migrations",
        "plan/status/shard_table",
        "plan/status/cluster_status",
    )
    pages = "".join(path.read_text() for path in (ROOT / "docs").rglob("*.md"))
    sources = "".join((ROOT / f"operator/redoubt_operator/{name}.py").read_text() for name in writers)
    return [word for word in words if f"`{word}`" in pages or f'"{word}"' in sources]


def laid_out(value: Any, indent: str = "") -> str:
    """Write JSON with a line for each list."""
    if not isinstance(value, dict) or not value:
        return json.dumps(value)
    inner = indent + " "
    lines = [f"{inner}{json.dumps(name)}: {laid_out(each, inner)}" for name, each in value.items()]
    return "{\n" + ",\n".join(lines) + f"\n{indent}}}"


def main() -> None:
    """Record the surface of the commit that is checked out."""
    found = {name: collect() for name, collect in PARTS.items()}
    found["operator"]["reasons"] = told(found["operator"]["reasons"])
    Path(sys.argv[1]).write_text(laid_out(found) + "\n", encoding="ascii")


if __name__ == "__main__":
    main()
