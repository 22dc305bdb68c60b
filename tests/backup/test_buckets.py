"""Requests to buckets: retries, create-only uploads, Object Lock and virtual-hosted endpoints."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Iterator

import pytest

from redoubt.backup.stores import bucket_client
from redoubt.backup.stores.buckets import TIMEOUT_S, StoreOptions, virtual_host
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.s3 import CREDENTIALS
from tests.backup.clock import Clock
from tests.backup.fake_bucket import LOST, Answer, FakeBucket, Request, error, fake_bucket

CHECKSUM = "x-amz-checksum-sha256"
OPERATIONS: dict[str, Callable[[Store], object]] = {
    "put": lambda store: store.put("a/b", b"data"),
    "get": lambda store: store.get("a/b"),
    "objects": lambda store: store.objects("a"),
    "directories": lambda store: store.directories(),
    "delete": lambda store: store.delete(["a/b"]),
}


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    made = Clock()
    monkeypatch.setattr(bucket_client, "time", made)
    return made


@pytest.fixture
def bucket() -> Iterator[FakeBucket]:
    with fake_bucket() as made:
        yield made


def reason_of(action: Callable[[], object]) -> Reason:
    with pytest.raises(TransferError) as caught:
        action()
    return caught.value.reason


@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize("outage", [error(503, "SlowDown"), error(429, "TooManyRequests"), LOST])
def test_every_operation_is_retried_for_the_whole_timeout(
    operation: str, outage: Answer, bucket: FakeBucket, clock: Clock
) -> None:
    store = bucket.store()
    bucket.intercept = lambda request: outage if clock.now_s < TIMEOUT_S - 1 else None
    OPERATIONS[operation](store)
    assert clock.now_s >= TIMEOUT_S - 1
    clock.now_s, bucket.intercept = 0.0, lambda request: outage
    expected = Reason.STORE_UNREACHABLE if outage == LOST else Reason.STORE_FAILED
    assert reason_of(lambda: OPERATIONS[operation](store)) is expected
    assert clock.now_s == pytest.approx(TIMEOUT_S)


@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (error(403, "AccessDenied"), Reason.STORE_FORBIDDEN),
        (error(404, "NoSuchBucket"), Reason.STORE_UNREACHABLE),
        (error(400, "InvalidRequest"), Reason.STORE_FAILED),
    ],
)
def test_a_permanent_error_is_not_retried(
    operation: str, answer: Answer, reason: Reason, bucket: FakeBucket, clock: Clock
) -> None:
    bucket.intercept = lambda request: answer
    assert reason_of(lambda: OPERATIONS[operation](bucket.store())) is reason
    assert clock.now_s == 0


@pytest.mark.parametrize(
    "refusal",
    [error(412, "PreconditionFailed"), error(403, "AccessDenied"), error(409, "BlobImmutableDueToPolicy")],
)
def test_a_put_whose_reply_was_lost_succeeds_although_overwrites_are_refused(
    refusal: Answer, bucket: FakeBucket
) -> None:
    def intercept(request: Request) -> Answer | None:
        if request.method != "PUT":
            return None
        if request.path in bucket.objects:
            return refusal
        bucket.serve(request)
        return LOST

    store, bucket.intercept = bucket.store(), intercept
    store.put("a/b", b"data")
    assert reason_of(lambda: store.put("a/b", b"other")) is Reason.BACKUP_EXISTS
    assert store.get("a/b") == b"data"


def test_a_put_that_conflicts_with_a_failing_one_is_retried(bucket: FakeBucket) -> None:
    conflict = error(409, "ConditionalRequestConflict")
    bucket.intercept = lambda request: conflict if len(bucket.requests) == 1 else None
    bucket.store().put("a/b", b"data")
    assert bucket.objects == {"/bucket/a/b": b"data"}


@pytest.mark.parametrize("status", [400, 501])
@pytest.mark.parametrize("refused", [{"If-None-Match"}, {CHECKSUM}, {"If-None-Match", CHECKSUM}])
def test_only_the_headers_that_a_store_refuses_are_dropped(
    status: int, refused: set[str], bucket: FakeBucket
) -> None:
    refusal = error(status, "NotImplemented")
    bucket.intercept = lambda request: refusal if any(request.headers[name] for name in refused) else None
    store = bucket.store()
    store.put("a/b", b"data")
    bucket.requests.clear()
    store.put("a/c", b"more")
    [put] = [request for request in bucket.requests if request.method == "PUT"]
    assert {name for name in ("If-None-Match", CHECKSUM) if not put.headers[name]} == refused
    assert reason_of(lambda: store.put("a/b", b"other")) is Reason.BACKUP_EXISTS
    assert bucket.objects == {"/bucket/a/b": b"data", "/bucket/a/c": b"more"}


def test_a_corrupted_upload_is_repeated_with_its_checksum(bucket: FakeBucket) -> None:
    bucket.intercept = lambda request: error(400, "BadDigest") if len(bucket.requests) < 4 else None
    bucket.store().put("a/b", b"data")
    digest = base64.b64encode(hashlib.sha256(b"data").digest()).decode()
    assert [request.headers[CHECKSUM] for request in bucket.requests] == [digest] * 4


def test_a_virtual_hosted_request_has_the_bucket_in_its_host_name(bucket: FakeBucket) -> None:
    # The bucket "127" in front of the host "0.0.1" reaches the server without a DNS name.
    endpoint = bucket.endpoint.replace("127.", "")
    store = Store(StoreOptions("s3://127/prefix", endpoint, virtual_hosted=True, credentials=CREDENTIALS))
    store.put("a/b", b"data")
    assert bucket.objects == {"/prefix/a/b": b"data"}


def test_a_bucket_is_added_to_a_host_name_once_and_never_to_an_address() -> None:
    for endpoint in ("https://s3.example.com:9000", "https://data.s3.example.com:9000"):
        assert virtual_host(endpoint, "data") == "https://data.s3.example.com:9000"
    assert virtual_host("https://database.example.com", "data") == "https://data.database.example.com"
    assert reason_of(lambda: virtual_host("http://127.0.0.1:9000", "data")) is Reason.INVALID_OPTIONS
