"""Run jobs that add jobs on a full server, beside a busy producer: `busy_queues.py LIBRARY ROLE URL`.

The producer adds jobs for ever, and prints how many the server had accepted at its first refusal. The worker
prints the number of each job that has completed its last step, and exits after JOBS of them.
"""

import os
import sys
import time
from base64 import b64encode

import redis

LIBRARY, ROLE, URL = sys.argv[1:]
JOB_BYTES = 2_000
JOBS = 40
completed, failed_once = [], set()


def first_step(number, payload):
    print("began", number, flush=True)
    return number, payload


def last_step(job):
    print("completed", job[0], flush=True)
    completed.append(job[0])
    if len(completed) == JOBS:
        os._exit(0)


def retried_job(number, payload):
    if number not in failed_once:
        failed_once.add(first_step(number, payload)[0])
        raise RuntimeError("the first attempt fails")
    last_step((number, payload))


def celery_queue():
    """Each job is a chain. Celery takes a job on one connection, and adds the next step on another."""
    from celery import Celery

    app = Celery(broker=URL)
    app.conf.update(task_publish_retry=False)
    first, last = app.task(first_step), app.task(last_step)
    return (
        lambda *job: (first.s(*job) | last.s()).delay(),
        lambda: app.Worker(pool="solo", quiet=True, redirect_stdouts=False).start(),
    )


def rq_queue():
    """Each job fails once, and the worker adds it to the queue again."""
    from rq import Queue, Retry, SimpleWorker

    queue = Queue(connection=redis.from_url(URL))
    sys.modules["jobs"] = sys.modules[__name__]  # RQ refuses functions of the main module.
    return (
        lambda *job: queue.enqueue("jobs.retried_job", *job, retry=Retry(max=1), result_ttl=0),
        lambda: SimpleWorker([queue], connection=queue.connection).work(logging_level="CRITICAL"),
    )


def produce(enqueue):
    accepted, was_refused = 0, False
    while True:
        try:
            enqueue(accepted, b64encode(os.urandom(JOB_BYTES * 3 // 4)).decode())
            accepted += 1
        except Exception as error:
            if "maxmemory" not in str(error):
                raise
            if not was_refused:
                print(accepted, flush=True)
            was_refused = True
            time.sleep(0.001)


add_job, run_worker = {"celery": celery_queue, "rq": rq_queue}[LIBRARY]()
produce(add_job) if ROLE == "producer" else run_worker()
