"""The console shows a failover in a real browser."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.workloads.dataset import Dataset
from testbed import utilities
from tests.e2e.console_access import console_page

pytestmark = pytest.mark.cluster
TIMEOUT_MS = 120_000
KEYS = 3_000
# A switchover that spreads the masters would undo the failover that the tests look at.
SHARED_SPEC = {"shards": 3, "placement": {"spread": {"masters": "Off"}}}


@dataclass(frozen=True, slots=True)
class Broken:
    """A page that was open while a master was killed, and what it showed meanwhile."""

    page: Page
    name: str
    killed: str
    heir: str


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        started = playwright.chromium.launch(executable_path=utilities.browser(), args=["--no-sandbox"])
        yield started
        started.close()


@pytest.fixture(scope="module")
def url(shared: Deployment) -> Iterator[str]:
    with console_page(shared) as found:
        yield found


@pytest.fixture(scope="module")
def broken(browser: Browser, shared: Deployment, url: str) -> Broken:
    expect.set_options(timeout=TIMEOUT_MS)
    Dataset(KEYS, 100, "console").write(shared.cluster_client())
    killed = shared.master_of(0)["metadata"]["name"]  # The member that started first.
    [heir] = {pod["metadata"]["name"] for pod in shared.pods_of(0)} - {killed}
    page = browser.new_page(viewport={"width": 1300, "height": 900})
    page.set_default_timeout(TIMEOUT_MS)
    page.goto(url)
    expect(member(page, killed)).to_have_class(re.compile("master good"))
    shared.platform.faults.kill(killed)
    # Keep the restarted member down until the page has shown it. A busy browser would miss the moment.
    shared.wait_until(lambda: is_running_again(shared, killed), TIMEOUT_S, "the container restarts")
    shared.platform.faults.freeze(killed)
    expect(member(page, killed)).to_have_class(re.compile("replica (coming|bad)"))
    shared.platform.faults.thaw(killed)
    expect(member(page, heir)).to_have_class(re.compile("master good"))
    shared.wait_ready()
    shared.wait_synced()
    return Broken(page, shared.name, killed, heir)


def is_running_again(deployment: Deployment, name: str) -> bool:
    [pod] = [one for one in deployment.pods() if one["metadata"]["name"] == name]
    [container] = pod["status"]["containerStatuses"]
    return bool(container["restartCount"]) and "running" in container["state"]


def member(page: Page, pod: str) -> Locator:
    """The mark of a member in the ring."""
    return page.locator(".ring .member", has=page.locator("title", has_text=re.compile(f"^{pod}:")))


QUESTIONS = {
    "Is it healthy, and since when?": ("Health", r"Ready for \d+ \w+"),
    "Were data lost?": ("Data loss", r"None detected\. Last failover: \S+, {killed} → {heir}"),
    "What is full?": ("Highest memory usage", r"{name}-\d-\d: \d+ % \(.+ of .+\)"),
    "Is it evicting?": ("Evictions", "None"),
    "Are the replicas behind?": ("Replication", "3 of 3 replicas in sync"),
    "What does the operator do?": ("Operator activity", "Idle"),
    "Does it wait for me?": ("Blockers", "None"),
}


@pytest.mark.parametrize("question", QUESTIONS)
def test_first_questions_are_answered_without_a_click(broken: Broken, question: str) -> None:
    asked, answer = QUESTIONS[question]
    told = answer.format(name=broken.name, killed=broken.killed, heir=broken.heir)
    line = broken.page.locator(".answers div", has=broken.page.get_by_text(asked, exact=True))
    expect(line.locator("dd")).to_have_text(re.compile(told))


def test_the_member_table_shows_slots_role_and_node(broken: Broken) -> None:
    row = broken.page.get_by_role("row").filter(has_text=broken.heir)
    expect(row).to_contain_text(re.compile(r"00-5460.*masterServingnode-\d"))


def test_the_event_list_shows_a_failover_with_its_time(broken: Broken) -> None:
    told = broken.page.get_by_role("listitem").filter(has_text="MasterChanged").first
    message = f"The master of shard 0 changed from Pod {broken.killed} to Pod {broken.heir}."
    expect(told).to_contain_text(message)
    expect(told.locator("time")).to_have_text(re.compile(r"\d\d:\d\d:\d\d"))


def test_the_latency_panel_shows_slow_commands_and_indexes(broken: Broken, shared: Deployment) -> None:
    broken.page.get_by_text("Latency, slow log and memory").click()
    row = broken.page.get_by_role("region", name="Latency and memory").get_by_role("row")
    master = shared.master_of(1)["metadata"]["name"]
    # The page shows the slowest commands since its last poll, so the writes must continue.
    with shared.cluster_writer():
        expect(row.filter(has_text=master)).to_contain_text(re.compile(r"SET [\d.]+ (µs|ms)"))
    # A default client would repeat FT.CREATE after 5 s, while busy shards still load the search libraries.
    with shared.client(shared.master_of(1)["status"]["podIP"]) as client:
        client.execute_command("FT.CREATE", "products", "PREFIX", 1, "product:", "SCHEMA", "name", "TEXT")
        expect(row.filter(has_text="products").first).to_contain_text("100%")
        client.execute_command("FT.DROPINDEX", "products")
    broken.page.get_by_text("Latency, slow log and memory").click()


def test_the_node_view_groups_pods_by_node(broken: Broken) -> None:
    view = broken.page.get_by_role("button", name="By node")
    view.click()
    expect(broken.page.locator(".nodes > li").first).to_contain_text(re.compile(r"node-\d zone \S+"))
    expect(broken.page.locator(".nodes li li")).to_have_count(6)
    view.click()


@pytest.mark.parametrize(
    ("width", "scheme"),
    [
        (390, "dark"),
        (1300, "light"),
        pytest.param(390, "light", marks=pytest.mark.proof),
        pytest.param(1300, "dark", marks=pytest.mark.proof),
    ],
)
def test_the_page_passes_the_accessibility_checks(broken: Broken, width: int, scheme: str) -> None:
    page = broken.page
    page.emulate_media(color_scheme=scheme)  # type: ignore[arg-type]
    page.set_viewport_size({"width": width, "height": 900})
    found = Axe().run(page)
    assert found.violations_count == 0, found.generate_report()
    assert page.evaluate("document.documentElement.scrollWidth") <= width, "the page itself scrolls sideways"
    page.set_viewport_size({"width": 1300, "height": 900})


OVERLAPS = """async () => {
  const [{ Ring }, { Cluster }] = await Promise.all([import("./ring.js"), import("./cluster.js")]);
  const slots = ["0-4095", "4096-8191", "8192-12287", "12288-16383", ""];
  const figures = { commandsPerSecond: 888800, keys: 888800000, memoryUsed: 9e11 };
  const shards = slots.map((one, shard) => ({ shard, slots: one, members: [{ pod: "p", role: "master" }] }));
  const moves = shards.slice(0, 4).flatMap((from) => shards.filter((to) => to !== from).map((to) =>
    ({ from: from.shard, to: to.shard, slots: from.slots, state: "Moving" })));
  const ring = new Ring();
  document.body.append(ring.element);
  ring.update(new Cluster({ status: { phase: "Hibernating", shards, moves }, figures: { p: figures } }));
  const boxes = [...ring.middle.children].map((text) => text.getBBox());
  const isInText = ({ x, y }) =>
    boxes.some((box) => x > box.x && x < box.x + box.width && y > box.y && y < box.y + box.height);
  const crosses = [...ring.moves.children].map((path) =>
    Array.from({ length: path.getTotalLength() }, (_, at) => path.getPointAtLength(at)).some(isInText));
  ring.element.remove();
  return crosses;
}"""


def test_migration_arrows_avoid_the_text_in_the_ring(broken: Broken) -> None:
    assert broken.page.evaluate(OVERLAPS) == [False] * 16


def test_each_shard_shows_its_durability(broken: Broken, shared: Deployment) -> None:
    page = broken.page
    column = page.get_by_role("columnheader", name="Durability")
    expect(column).to_have_count(0)
    patch = ("patch", "rdc", shared.name, "--type=merge", "-p")
    shared.platform.kubectl(*patch, '{"spec": {"durability": {"mode": "Synchronous"}}}')
    expect(page.get_by_role("cell", name="Synchronous", exact=True)).to_have_count(3)
    expect(page.locator(".answers")).to_contain_text("Every write is confirmed by 1 replica.")
    shared.platform.kubectl(*patch, '{"spec": {"durability": null}}')
    expect(column).to_have_count(0)


def test_an_action_needs_the_rbac_permissions_of_its_user(broken: Broken, shared: Deployment) -> None:
    kubectl = shared.platform.kubectl
    for person, verbs in (("looker", "get"), ("keeper", "get,patch")):
        kubectl("create", "serviceaccount", person)
        kubectl("create", "role", person, f"--verb={verbs}", "--resource=redoubtclusters")
        kubectl("create", "rolebinding", person, f"--role={person}", f"--serviceaccount=default:{person}")
    page, told = broken.page, broken.page.locator(".result")
    for person, answer in (("looker", 'cannot patch resource "redoubtclusters"'), ("keeper", "Done:")):
        page.reload()  # Clears the page's record of earlier clients.
        page.get_by_role("button", name="Rebalance").click()
        page.get_by_label("Token").fill(kubectl("create", "token", person).strip())
        page.get_by_role("button", name="Continue").click()
        expect(told).to_contain_text(answer)
    kubectl("delete", "serviceaccount/looker", "serviceaccount/keeper", "role/keeper", "rolebinding/keeper")
