"""Older commits can be used as images. The tests use a temporary repository and a fake pip."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from devcluster import commits
from devcluster.kubelet.images import ImageMissing, find_image

MANIFEST = "containers:\n  - name: operator\n    image: redoubt-operator:0.1.0\n"


def git(repository: Path, *words: str) -> str:
    author = ("-c", "user.name=tests", "-c", "user.email=tests@example.com")
    command = ["git", "-C", str(repository), *author, *words]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


@pytest.fixture
def commit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """Create a repository with one commit whose package has no dependencies."""
    repository = tmp_path / "repository"
    (repository / "manifests").mkdir(parents=True)
    (repository / "manifests" / "operator.yaml").write_text(MANIFEST)
    git(repository, "init", "--quiet")
    git(repository, "add", ".")
    git(repository, "commit", "--quiet", "-m", "the only one")
    monkeypatch.setenv("REDOUBT_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(commits, "REPOSITORY", repository)
    return git(repository, "rev-parse", "--short=8", "HEAD")


def installed(commit: str, target: Path) -> None:
    """Create the files that an installation would create."""
    programs = target / commits.ENVIRONMENT / "bin"
    programs.mkdir(parents=True)
    for name in ("python", "redoubt-server", "redoubt-operator"):
        (programs / name).touch()


def test_a_commit_becomes_an_image_with_programs_and_manifests_of_its_own(
    commit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commits, "_install", installed)
    place = commits.build(commit)
    image = find_image(f"example.com/redoubt-server:commit-{commit}")
    assert image.entrypoint == (str(place / ".venv" / "bin" / "redoubt-server"),)
    assert str(place) in image.exposed
    assert f"image: redoubt-operator:commit-{commit}\n" in (place / "manifests" / "operator.yaml").read_text()
    assert find_image("redoubt-server:0.1.0").entrypoint != image.entrypoint


def test_an_interrupted_build_gives_no_image_and_can_be_repeated(
    commit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cut_off(commit: str, target: Path) -> None:
        installed(commit, target)
        raise RuntimeError("no space left")

    monkeypatch.setattr(commits, "_install", cut_off)
    with pytest.raises(RuntimeError, match="no space left"):
        commits.build(commit)
    with pytest.raises(ImageMissing, match=f"not found; `python -m devcluster build {commit}` makes it"):
        find_image(f"redoubt-server:commit-{commit}")
    monkeypatch.setattr(commits, "_install", installed)
    assert commits.is_built(commit) is False
    commits.build(commit)
    assert commits.is_built(commit) is True


def test_the_error_for_a_missing_commit_suggests_git_fetch(commit: str) -> None:
    with pytest.raises(commits.CommitMissing, match=r"commit 1234567 is not in .*git fetch --unshallow"):
        commits.build("1234567")


@pytest.mark.parametrize("word", ["helm4", "--output=x", "8F977E9", "8f977e"])
def test_an_invalid_commit_hash_is_refused(word: str, commit: str) -> None:
    with pytest.raises(commits.CommitMissing, match="is not a commit hash"):
        commits.build(word)


def test_an_environment_gets_our_packages_without_redoubt_and_keeps_them(tmp_path: Path) -> None:
    ours, theirs = tmp_path / "ours", tmp_path / "theirs"
    for name in ("uvloop", "redoubt", "redoubt-0.1.0.dist-info"):
        (ours / name).mkdir(parents=True)
        (ours / name / "content").write_text("1")
    (ours / "__editable__.redoubt-0.1.0.pth").write_text("/work")
    theirs.mkdir()
    commits._share_packages(ours, theirs)
    (ours / "uvloop" / "content").unlink()  # as pip replaces a package
    (ours / "uvloop" / "content").write_text("2")
    assert [str(path.relative_to(theirs)) for path in theirs.rglob("*")] == ["uvloop", "uvloop/content"]
    assert (theirs / "uvloop" / "content").read_text() == "1"
