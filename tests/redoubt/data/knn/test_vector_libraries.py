"""The numeric libraries use one thread, in a server and in the test process."""

import os
import subprocess
import sys

import faiss
import pytest

PROGRAM = """
import os
import redoubt.main
from redoubt.data.knn import libraries

libraries.load()
import faiss
print(faiss.omp_get_max_threads(), len(os.listdir("/proc/self/task")))
"""


def test_the_test_process_uses_one_thread():
    assert faiss.omp_get_max_threads() == 1


@pytest.mark.process
def test_the_server_overrides_the_thread_counts_of_its_environment():
    variables = os.environ | {"OMP_NUM_THREADS": "8", "OPENBLAS_NUM_THREADS": "8"}
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], env=variables, text=True) == "1 1\n"
