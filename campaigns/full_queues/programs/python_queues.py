"""Celery and RQ with default options: `python_queues.py LIBRARY ROLE URL`.

`../libraries.py` describes the roles. Only this program's own environment has the two packages.
"""

import itertools
import os
import sys
import time
from base64 import b64encode
from collections.abc import Callable, Sequence
from datetime import timedelta
from importlib import import_module
from pathlib import Path

from redis import Redis

DAY_S = 86_400

AddJob = Callable[[str, int], object]
Queue = tuple[Callable[[], None], Sequence[AddJob]]  # Runs a worker, and adds each kind of job.


def first_step(payload: str, number: int) -> str:
    """Pass the payload on to the last step."""
    _work("ran", number)
    return payload


def last_step(payload: str, number: int) -> None:
    """Complete a job."""
    _work("completed", number)


def fail_once(payload: str, number: int) -> None:
    """Complete a job in its second attempt."""
    marker = Path(f"failed-{number}")
    if not marker.exists():
        marker.touch()
        _work("ran", number)
        raise RuntimeError("the first attempt fails")
    _work("completed", number)


def _work(event: str, number: int) -> None:
    time.sleep(int(os.environ["WORK_MS"]) / 1000)
    _note(event, number)


def _note(event: str, number: int) -> None:
    with Path("events").open("a", encoding="ascii") as events:
        events.write(f"{event} {number}\n")


def _celery_queue(url: str, recovers: bool) -> Queue:
    app = import_module("celery").Celery(broker=url)
    first, last = app.task(first_step), app.task(last_step)
    retried = app.task(fail_once, autoretry_for=(RuntimeError,), default_retry_delay=1)

    def work() -> None:
        if recovers:
            with app.connection_for_write(transport_options={"visibility_timeout": 0}) as connection:
                connection.default_channel.qos.restore_visible(num=-1)
        app.Worker(quiet=True).start()

    return work, (
        retried.delay,
        lambda payload, number: (first.s(payload, number) | last.s(number)).delay(),
        lambda *job: last.apply_async(job, countdown=1),
    )


def _rq_queue(url: str, recovers: bool) -> Queue:
    rq, connection = import_module("rq"), Redis.from_url(url)
    queue = rq.Queue(connection=connection)
    sys.modules["jobs"] = sys.modules[__name__]  # RQ refuses functions of the main module.

    def work() -> None:
        if recovers:
            queue.started_job_registry.cleanup(time.time() + DAY_S)
            for name in queue.intermediate_queue.get_job_ids():
                rq.Worker([queue], connection=connection).handle_job_failure(queue.fetch_job(name), queue)
                queue.intermediate_queue.remove(name)
        rq.Worker([queue], connection=connection).work(with_scheduler=True, logging_level="WARNING")

    return work, (
        lambda *job: queue.enqueue("jobs.fail_once", *job, retry=rq.Retry(3, interval=1)),
        lambda *job: queue.enqueue("jobs.last_step", *job, depends_on=queue.enqueue("jobs.first_step", *job)),
        lambda *job: queue.enqueue_in(timedelta(seconds=1), "jobs.last_step", *job),
    )


def _produce(kinds: Sequence[AddJob]) -> None:
    for number in itertools.count(int(os.environ["FIRST_JOB"])):
        payload = b64encode(os.urandom(int(os.environ["JOB_BYTES"]) * 3 // 4)).decode()
        try:
            kinds[number % len(kinds)](payload, number)
            _note("accepted", number)
        except Exception as error:
            if "maxmemory" not in str(error):
                raise
            _note("refused", number)
            time.sleep(int(os.environ["BACK_OFF_MS"]) / 1000)


def main() -> None:
    """Run the role."""
    library, role, url = sys.argv[1:]
    work, kinds = {"celery": _celery_queue, "rq": _rq_queue}[library](url, role == "recovery")
    if role == "producer":
        _produce(kinds)
    else:
        work()


if __name__ == "__main__":
    main()
