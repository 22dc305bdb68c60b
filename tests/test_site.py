"""The manual builds into a site without broken links, and its search finds the standard terms."""

import functools
import shutil
import subprocess
import sys
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlparse

import pytest
from playwright.sync_api import sync_playwright

from testbed import utilities
from tests.test_tidy import ROOT

pytestmark = pytest.mark.process

TIMEOUT_MS = 120_000
RESULTS_IN_VIEW = 3
# Terms from the tables of contents of the Valkey and CloudNativePG manuals.
PAGE_OF_TERM = {
    "point-in-time": "how-to/point-in-time-recovery",
    "high availability": "concepts/high-availability",
    "quick start": "getting-started/quick-start",
    "troubleshooting": "troubleshooting/index",
    "mTLS": "how-to/tls",
    "rotation": "how-to/authentication",
    "retention": "how-to/backup",
    "resharding": "how-to/scaling",
    "throughput": "reference/benchmarks",
    "installation": "getting-started/installation",
    "upgrade": "how-to/upgrade",
    "rolling update": "how-to/maintenance",
    "failover": "concepts/high-availability",
    "fencing": "concepts/high-availability",
    "switchover": "how-to/maintenance",
    "hibernation": "how-to/scaling",
    "scheduling": "how-to/customization",
    "storage": "how-to/storage",
    "backup": "how-to/backup",
    "monitoring": "how-to/monitoring",
    "kubectl plugin": "reference/kubectl",
    "security": "concepts/security",
    "replication": "concepts/replication",
    "persistence": "concepts/persistence",
    "ACL": "reference/acl",
    "Sentinel": "standalone/sentinel",
    "eviction policy": "concepts/memory",
    "keyspace notifications": "reference/pubsub",
    "client-side caching": "reference/pubsub",
    "Lua": "reference/scripting",
    "migrate from Redis": "how-to/migrate-from-redis",
}


def build(root, site):
    command = [sys.executable, root / "tools/site/build.py", site]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    built = build(ROOT, directory)
    assert built.returncode == 0, built.stdout
    with ThreadingHTTPServer(
        ("127.0.0.1", 0), functools.partial(SimpleHTTPRequestHandler, directory=directory)
    ) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def search(page, term):
    """Type the term into the search box, and return the pages of the first results."""
    box, results = page.get_by_role("combobox"), page.get_by_role("option")
    box.fill("")
    results.first.wait_for(state="detached")
    box.fill(term)
    results.first.wait_for()
    paths = [urlparse(link).path for link in results.evaluate_all("links => links.map(link => link.href)")]
    return [path.strip("/").removesuffix(".html") for path in paths[:RESULTS_IN_VIEW]]


def test_a_search_for_a_standard_term_leads_to_its_page(site):
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=utilities.browser(), args=["--no-sandbox"])
        page = browser.new_page()
        page.set_default_timeout(TIMEOUT_MS)
        requested = []
        page.on("request", lambda request: requested.append(request.url))
        page.goto(site)
        page.get_by_role("button", name="Search").first.click()
        found = {term: search(page, term) for term in PAGE_OF_TERM}
        browser.close()
    assert {term: pages for term, pages in found.items() if PAGE_OF_TERM[term] not in pages} == {}
    assert [url for url in requested if not url.startswith((site, "data:"))] == []


@pytest.mark.parametrize("link", ["missing.md", "index.md#missing", "../manifests/missing.yaml"])
def test_a_broken_link_fails_the_build(tmp_path, link):
    shutil.copytree(ROOT / "tools" / "site", tmp_path / "tools" / "site")
    settings = (ROOT / "tools/site/mkdocs.yml").read_text().partition("\nnav:")[0]
    (tmp_path / "tools/site/mkdocs.yml").write_text(f"{settings}\nnav: [index.md]\n")
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "index.md").write_text(f"# Home\n\n[Broken]({link})\n")
    built = build(tmp_path, tmp_path / "site")
    assert built.returncode == 1
    assert "does not exist" in built.stdout
