"""A stalled disk does not stop the event loop, and a failed or cancelled file replaces nothing."""

import socket
import threading
from contextlib import suppress

from redoubt.interfaces import RemoveFile, SaveFile, WriteFile
from redoubt.persist.snapshot.sliced_file import UNWRITTEN_BYTES_MAX
from tests.redoubt.runtime.test_network import Outcome, process  # noqa: F401 - a fixture


def stall(process):  # noqa: F811
    recovered = threading.Event()
    process.runtime.files.thread.submit(recovered.wait)
    return recovered


def test_clients_are_served_while_the_disk_stalls(process, tmp_path):  # noqa: F811
    recovered, job, path = stall(process), Outcome(), tmp_path / "file"
    process.wish(WriteFile(job, str(path), [bytes(UNWRITTEN_BYTES_MAX)], True))
    with socket.create_connection(("127.0.0.1", process.port)) as client:
        client.sendall(b"PING\r\n")

        def is_answered():
            with suppress(BlockingIOError):
                return client.recv(7, socket.MSG_DONTWAIT) == b"+PONG\r\n"

        process.turn_until(is_answered)
    assert process.runtime.files.thread.unwritten_bytes() == UNWRITTEN_BYTES_MAX and not path.exists()
    recovered.set()
    process.turn_until(lambda: job.errors)
    assert (job.errors, path.stat().st_size) == ([""], UNWRITTEN_BYTES_MAX)


def test_chunks_behind_a_failed_chunk_make_no_file(process, tmp_path):  # noqa: F811
    recovered, job, path = stall(process), Outcome(), str(tmp_path / "later/file")
    process.runtime.perform(WriteFile(job, path, [b"lost"], False))
    process.runtime.files.thread.submit((tmp_path / "later").mkdir)
    process.runtime.perform(WriteFile(job, path, [b"rest"], True))
    recovered.set()
    process.runtime.files.thread.wait()
    process.turn_until(lambda: job.errors)
    assert job.errors == ["No such file or directory"] and not list((tmp_path / "later").iterdir())


def test_a_blocking_save_outlives_the_cancelled_file_of_the_same_name(process, tmp_path):  # noqa: F811
    cancelled, job, path = Outcome(), Outcome(), str(tmp_path / "file")
    process.wish(
        WriteFile(cancelled, path, [b"old"], False), RemoveFile(path, True), SaveFile(job, path, [b"new"])
    )
    process.turn_until(lambda: job.errors)
    assert (cancelled.errors, [file.read_bytes() for file in tmp_path.iterdir()]) == ([], [b"new"])
