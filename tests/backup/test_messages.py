"""Former option names, short store errors, and advice that fits the operator's Pods."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from redoubt.backup.arguments import parser as backup_parser
from redoubt.backup.program import VERBS, run
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.follow.program import _parser as follow_parser
from redoubt.toolkit.transfer import error_hints, monitoring
from redoubt.toolkit.transfer.errors import TransferError
from redoubt_operator.plan.manifests.job_pods import REPORT_PATH
from testbed.s3 import CREDENTIALS
from tests.backup.fake_bucket import fake_bucket

ARCHIVE = ["archive", "--store", "/backups", "--from", "127.0.0.1:6379"]
CUTOVER = ["cutover", "--to", "127.0.0.1:6379"]
DENIED = "s3://bucket/a: access denied ({}). Check the credentials and their permissions"
S3_BODY = (
    '<?xml version="1.0" encoding="UTF-8"?>\n<Error><Code>SignatureDoesNotMatch</Code><Message>The signature '
    "doesn&apos;t match.</Message><StringToSign>" + "AWS4 " * 100 + "</StringToSign></Error>"
)
AZURE_BODY = (
    "<Error><Code>AuthenticationFailed</Code><Message>Server failed to authenticate the request.\n"
    "RequestId:1234\nTime:2026-01-31T14:05:00Z</Message></Error>"
)


@pytest.mark.parametrize(
    ("command", "name", "former", "values"),
    [
        (ARCHIVE, "--upload-interval", "--every", ["2"]),
        (ARCHIVE, "--base-backup-interval", "--anew", ["6h"]),
        (ARCHIVE, "--store-timeout", "--patience", ["5m"]),
        (CUTOVER, "--pause-timeout", "--hold", ["2"]),
        (CUTOVER, "--skip-verify", "--unchecked", []),
    ],
)
def test_a_former_option_name_works_and_is_hidden(
    command: list[str], name: str, former: str, values: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    parse = (backup_parser() if command is ARCHIVE else follow_parser()).parse_args
    assert parse([*command, former, *values]) == parse([*command, name, *values]) != parse(command)
    with pytest.raises(SystemExit):
        parse([*command, "--help"])
    shown = capsys.readouterr().out
    assert name in shown and former not in shown


def test_open_is_a_hidden_name_of_export() -> None:
    parser, words = backup_parser(), ["--store", "/backups", "monday", "--shard", "2"]
    former, current = (vars(parser.parse_args([name, *words])) for name in ("open", "export"))
    assert VERBS[former.pop("verb")] is VERBS[current.pop("verb")] and former == current
    assert "export" in parser.format_help() and "open" not in parser.format_help()


@pytest.mark.parametrize(
    ("body", "detail"),
    [
        (S3_BODY, "HTTP 403 Forbidden, SignatureDoesNotMatch: The signature doesn't match"),
        (AZURE_BODY, "HTTP 403 Forbidden, AuthenticationFailed: Server failed to authenticate the request"),
        ('{"error": {"code": 403, "message": "No access."}}', "HTTP 403 Forbidden: No access"),
        ("<html><body><h1>Forbidden</h1></body></html>", "HTTP 403 Forbidden"),
        ("", "HTTP 403 Forbidden"),
        ("x" * 1000, f"HTTP 403 Forbidden: {'x' * 137}..."),
    ],
    ids=["s3", "azure", "json", "html", "empty", "long"],
)
def test_an_error_response_is_reduced_to_status_code_and_message(body: str, detail: str) -> None:
    with fake_bucket() as bucket, pytest.raises(TransferError) as caught:
        bucket.intercept = lambda request: (403, body.encode())
        bucket.store().get("a")
    assert str(caught.value) == DENIED.format(detail)


def test_a_network_error_names_its_cause() -> None:
    with fake_bucket() as bucket:
        closed = bucket.endpoint
    with pytest.raises(TransferError) as caught:
        Store(StoreOptions("s3://bucket", closed, credentials=CREDENTIALS, timeout_s=0.2)).get("a")
    assert str(caught.value) == (
        "s3://bucket/a: the store is unreachable (Connection refused). Check the endpoint and the network"
    )


@pytest.mark.parametrize(("is_pod", "expected"), [(False, "omit --virtual-hosted"), (True, "virtualHosted")])
def test_an_error_in_a_pod_of_the_operator_names_the_field(
    is_pod: bool,
    expected: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert monitoring.OPERATOR_REPORT == REPORT_PATH
    report = tmp_path / "report"
    if is_pod:
        monkeypatch.setattr(monitoring, "OPERATOR_REPORT", str(report))
    with fake_bucket() as bucket:
        store = ["--store", "s3://bucket", "--endpoint", bucket.endpoint, "--virtual-hosted"]
        assert run(["list", *store, "--report", str(report)], CREDENTIALS) == 1
    message = json.loads(report.read_text())["message"]
    assert message.endswith(expected) and capsys.readouterr().err == f"InvalidOptions: {message}\n"


def test_no_advice_for_kubernetes_names_an_option() -> None:
    sentences = [one for name, one in vars(error_hints).items() if name.isupper() and isinstance(one, str)]
    assert sentences and not re.search("--|TMPDIR", error_hints.for_kubernetes(". ".join(sentences)))
