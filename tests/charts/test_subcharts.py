"""Both charts work as conditional dependencies, as docs/how-to/gitops.md shows."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.backup.manual import blocks
from tests.charts.installation import CLUSTER_CHART, OPERATOR_CHART
from tests.charts.test_rendering import Render, comparable

pytestmark = pytest.mark.cluster


def parent_chart(directory: Path, chart: Path = CLUSTER_CHART) -> Path:
    """Write the guide's chart, with this dependency under the alias `redis`."""
    (_, dependencies), (_, values), _ = blocks("how-to/gitops.md", "Use Redoubt as a sub-chart")
    shutil.copytree(chart, directory / "charts" / chart.name)
    header = "apiVersion: v2\nname: shop\nversion: 1.0.0\n"
    (directory / "Chart.yaml").write_text(header + dependencies.replace(CLUSTER_CHART.name, chart.name))
    (directory / "values.yaml").write_text(values if chart == CLUSTER_CHART else "")
    return directory


def test_values_of_the_parent_chart_stay_out_of_the_spec(render: Render, tmp_path: Path) -> None:
    [cluster] = render(parent_chart(tmp_path), "shop", **{"global": {"team": "shop"}})
    assert (cluster["metadata"]["name"], cluster["spec"]) == (
        "shop-redis",
        {"topology": "Replicated", "standalone": True},
    )


def test_the_operator_is_the_same_as_a_subchart(render: Render, tmp_path: Path) -> None:
    nested = render(parent_chart(tmp_path, OPERATOR_CHART), "shop", redis={"enabled": True})
    assert comparable(nested) == comparable(render(OPERATOR_CHART, "shop"))


@pytest.mark.parametrize("chart", [CLUSTER_CHART, OPERATOR_CHART], ids=lambda path: path.name)
def test_a_disabled_subchart_renders_nothing(render: Render, tmp_path: Path, chart: Path) -> None:
    assert render(parent_chart(tmp_path, chart), "shop", redis={"enabled": False}) == []
