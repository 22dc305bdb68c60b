"""Each file in `transcripts/` is a fault with its expected outcome. `life/transcripts.py` has the format.

After an intended change, run `python -m tests.sim.life --rewrite --play tests/sim/transcripts/*.txt`.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.marks import SLOW_MODULE
from tests.sim.life.transcripts import FOLDER, replay
from tests.sim.seeds import seeds

pytestmark = SLOW_MODULE


@pytest.mark.parametrize("path", sorted(FOLDER.glob("*.txt")), ids=lambda path: path.stem)
@pytest.mark.parametrize("seed", seeds(10))
def test_a_transcript_has_its_expected_output(path: Path, seed: int) -> None:
    expected = path.read_text()
    assert "FAILED" not in expected
    assert replay(expected, seed) == expected
