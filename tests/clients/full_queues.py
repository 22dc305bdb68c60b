"""Fill a server with jobs until it refuses one, and then start a worker.

    full_queues.py LIBRARY WORKER_URL PRODUCER_URL BYTES

The producer keeps trying while the worker runs, so the server stays full. Only the clients' own environment
has Celery and RQ.
"""

import os
import sys
from base64 import b64encode

import redis

LIBRARY, URL, PRODUCER_URL, JOB_BYTES = *sys.argv[1:4], int(sys.argv[4])
REFILLS = 10
accepted, completed = [], []


def produce():
    """Return whether the server has accepted one more job."""
    try:
        enqueue(len(accepted), b64encode(os.urandom(JOB_BYTES * 3 // 4)).decode())
    except Exception as error:
        if "maxmemory" not in str(error):
            raise
        return False
    accepted.append(len(accepted))
    return True


def work(number, payload):
    completed.append(number)
    while len(completed) < REFILLS and produce():
        pass


def celery_queue():
    from celery import Celery, signals
    from celery.worker import state

    app = Celery(broker=URL)
    app.conf.update(task_acks_late=True, task_publish_retry=False)

    @signals.task_postrun.connect(weak=False)
    def stop_at_end(**_):
        if len(completed) == len(accepted):
            state.should_stop = 0

    task, producer = app.task(work), app.connection_for_write(PRODUCER_URL)
    return (
        lambda *arguments: task.apply_async(arguments, connection=producer),
        lambda: app.Worker(pool="solo", quiet=True, redirect_stdouts=False).start(),
    )


def rq_queue():
    from rq import Queue, SimpleWorker

    producer, queue = Queue(connection=redis.from_url(PRODUCER_URL)), Queue(connection=redis.from_url(URL))
    sys.modules["jobs"] = sys.modules[__name__]  # RQ refuses functions of the main module.
    return (
        # A finished job that RQ keeps would free no memory.
        lambda *arguments: producer.enqueue("jobs.work", *arguments, result_ttl=0),
        lambda: SimpleWorker([queue], connection=queue.connection).work(burst=True, logging_level="WARNING"),
    )


def stream_queue():
    producer, client = redis.from_url(PRODUCER_URL), redis.from_url(URL)

    def consume():
        client.xgroup_create("jobs", "workers", 0)
        while found := client.xreadgroup("workers", "first", {"jobs": ">"}, count=10):
            for name, fields in found[0][1]:
                work(int(fields[b"number"]), fields[b"payload"])
                client.pipeline().xack("jobs", "workers", name).xdel("jobs", name).execute()

    return lambda number, payload: producer.xadd("jobs", {"number": number, "payload": payload}), consume


enqueue, run_worker = {"celery": celery_queue, "rq": rq_queue, "stream": stream_queue}[LIBRARY]()
while produce():
    pass
run_worker()
assert accepted and sorted(completed) == accepted, f"{len(completed)} of {len(accepted)} jobs completed"
print("all jobs done")
