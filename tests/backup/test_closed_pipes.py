"""A reader that closes its pipe neither hides a failure nor fails a finished command."""

import os
import subprocess
import sys

import pytest

from testbed.processes import environment


@pytest.mark.process
@pytest.mark.parametrize(("words", "succeeds"), [(["list"], True), (["verify", "absent"], False)])
def test_the_exit_code_tells_whether_the_work_was_done(tmp_path, words, succeeds):
    command = [sys.executable, "-um", "redoubt.backup", *words, "--store", tmp_path]
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as closed:
        code = subprocess.call(command, stdout=closed, stderr=closed, env=environment())
    assert code == (0 if succeeds else 141)
