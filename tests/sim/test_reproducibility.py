"""A seed reproduces its schedule whatever the environment and the earlier schedules were."""

import os
import subprocess
import sys

from tests.marks import SLOW_MODULE
from tests.sim.life.runs import draw, play

pytestmark = SLOW_MODULE


def test_a_seed_gives_the_same_run_in_another_process():
    command = [sys.executable, "-m", "tests.sim.life", "--only", "1"]
    output = subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": "17"}, text=True)
    assert f"1 seeds, {play(draw(1)).deliveries} deliveries" in output
