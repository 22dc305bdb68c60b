"""Times and durations as people type them, and invalid values of the options of `redoubt-backup`."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from redoubt.backup.program import run
from redoubt.backup.times import LATEST, parse_duration, parse_time, precise_time_text

MOMENT_MS = 1_769_868_300_000  # 2026-01-31T14:05:00Z


@pytest.fixture(autouse=True)
def local_zone() -> Iterator[None]:
    """The local time zone is not UTC, and must not matter."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "EST5")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    "text",
    [
        "2026-01-31T14:05:00Z",
        "2026-01-31t14:05:00z",
        " 2026-01-31  14:05 ",
        "2026-01-31 14:05:00 UTC",
        "2026/1/31 14:05",
        "2026-01-31 15:05:00+01:00",
        "2026-01-31 19:35 +0530",
        "2026-01-31 11:05:00 -03",
        "2026-01-31 15:05 UTC+1",
        "2026-01-31 08:05:00 -0600 CST",
        "2026-01-31T14:05:00,000000000+00:00",
        "20260131T140500Z",
        "Sat Jan 31 14:05:00 UTC 2026",
        "Sat Jan 31 15:05:00 CET 2026",
        "Sat Jan 31 09:05:00 AM EST 2026",
        "Sat 31 Jan 14:05:00 GMT 2026",
        "Sat 31 Jan 2026 02:05:00 PM UTC",
        "Sun Feb  1 03:05:00 NZDT 2026",
        "Sat, 31 Jan 2026 09:05:00 -0500",
        "31 Jan 2026 14:05:00.000",
        "January 31, 2026 2:05 pm",
        "@1769868300",
    ],
)
def test_common_spellings_of_a_time_are_accepted(text: str) -> None:
    assert parse_time(text) == MOMENT_MS


@pytest.mark.parametrize(
    ("text", "time_ms"),
    [
        ("2026-01-31T14:05:00.5Z", MOMENT_MS + 500),
        ("2026-01-31 14:05:00,0019", MOMENT_MS + 1),
        ("@1769868300.25", MOMENT_MS + 250),
        ("1970-01-01 12:30 am", 1_800_000),
        ("1970-01-01", 0),
        ("Latest", LATEST),
    ],
)
def test_fractions_and_special_times_are_exact(text: str, time_ms: int) -> None:
    assert parse_time(text) == time_ms


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("01/02/2026", "order of day and month"),
        ("01.02.26 14:05", "order of day and month"),
        ("Sat Jan 31 14:05:00 CST 2026", "time zone CST is ambiguous"),
        ("2026-01-31 14:05 IST", "time zone IST is ambiguous"),
        ("Mon Jan 31 14:05:00 UTC 2026", "that date is a Saturday"),
        ("2026-02-30", "day 30 must be in range"),
        ("2026-01-31 14:05 pm", "with AM or PM"),
        ("2026-01-31 14:05 +25:00", "less than 24 hours"),
        ("1769868300", "@SECONDS"),
        ("@1769868300000", "not milliseconds"),
        ("0001-01-01", "outside the years"),
        ("14:05", "expected a time such as"),
        ("", "expected a time such as"),
    ],
)
def test_an_ambiguous_or_impossible_time_is_refused_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        parse_time(text)


def test_durations_have_optional_units() -> None:
    texts = ["90", "0.5", "90s", "15m", "12h", "7d", "1h30m", "1H 30M", "250ms"]
    assert [parse_duration(text) for text in texts] == [90, 0.5, 90, 900, 43200, 604800, 5400, 5400, 0.25]


def test_milliseconds_are_printed_only_when_there_are_any() -> None:
    assert precise_time_text(MOMENT_MS) == "2026-01-31T14:05:00Z"
    assert precise_time_text(MOMENT_MS + 7) == "2026-01-31T14:05:00.007Z"


def test_the_epoch_counts_as_a_given_time(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["restore", "--store", str(tmp_path), "--until", "1970-01-01", "--to", "127.0.0.1:1"], {}) == 1
    assert capsys.readouterr().err.startswith("BackupMissing: ")


@pytest.mark.parametrize(
    ("option", "reason"),
    [
        ("--upload-interval=0", "greater than 0"),
        ("--upload-interval=nan", "expected a duration such as"),
        ("--base-backup-interval=-1", "expected a duration such as"),
        ("--base-backup-interval=1h30", "expected a duration such as"),
        ("--keep=0", "at least 1"),
        ("--store-timeout=inf", "expected a duration such as"),
        ("--store-timeout=1e300", "at most 100 years"),
        ("--progress-port=-1", "expected a port"),
        ("--progress-port=65536", "expected a port"),
        ("--report=.", "is a directory"),
        ("--report=missing/report", "the directory missing does not exist"),
    ],
)
def test_an_invalid_option_is_a_usage_error(
    option: str, reason: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as exited:
        run(["archive", "--store", str(tmp_path), "--from", "nowhere", option], {})
    assert exited.value.code == 2 and reason in capsys.readouterr().err


def test_a_report_that_cannot_be_written_is_a_warning(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["list", "--store", str(tmp_path), "--report", "/dev/full"], {}) == 0
    assert "cannot write the report to /dev/full: No space left on device" in capsys.readouterr().err
