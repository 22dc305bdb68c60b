"""Each file in `transcripts/` is a fault with its expected outcome. `life/transcripts.py` has the format.

After an intended change, run `python -m tests.sim.life --rewrite --play tests/sim/transcripts/*.txt`.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.marks import SLOW_MODULE
from tests.sim.life.runs import play
from tests.sim.life.transcripts import FOLDER, replay, steps_of
from tests.sim.seeds import seeds

pytestmark = SLOW_MODULE
REGRESSIONS = [
    pytest.param(path, id=path.stem, marks=marks)
    for folder, marks in (("regressions", []), ("long", [pytest.mark.proof]))
    for path in sorted(FOLDER.glob(f"{folder}/*.txt"))
]


@pytest.mark.parametrize("path", sorted(FOLDER.glob("*.txt")), ids=lambda path: path.stem)
@pytest.mark.parametrize("seed", seeds(10))
def test_a_transcript_has_its_expected_output(path: Path, seed: int) -> None:
    expected = path.read_text()
    assert "FAILED" not in expected
    assert replay(expected, seed) == expected


@pytest.mark.parametrize("path", REGRESSIONS)
@pytest.mark.parametrize("seed", seeds(10))
def test_steps_that_once_failed_pass_all_checks(path: Path, seed: int) -> None:
    """The outcome of these races depends on the seed, so the files have no expected output."""
    assert play(steps_of(path.read_text(), seed)).violation is None


def test_a_former_primary_reports_the_loss_in_a_shard_that_the_new_primary_never_saw(caplog) -> None:
    """The runner's check is content with a report for any shard."""
    caplog.set_level("INFO", "life")
    text = (FOLDER / "long/lost_writes_are_only_in_an_added_shard.txt").read_text()
    assert play(steps_of(text)).violation is None
    assert "had writes that shard 1 no longer serves" in caplog.text


def test_a_scale_out_that_ends_during_a_repair_is_not_called_ineffective(caplog) -> None:
    caplog.set_level("INFO", "life")
    text = (FOLDER / "long/resharding_ends_during_a_repair.txt").read_text()
    assert play(steps_of(text)).violation is None
    assert "to 3 shards" in caplog.text
    assert "AutoscalingIneffective" not in caplog.text
