"""The state of the AOF on disk: its paths, its manifest, its size and the last disk error.

The writer and the rewriter share this state. While an error is set, the server refuses writes with MISCONF.
Under `appendfsync always`, an error also closes the clients with unsent replies, because those replies would
promise durability. Redis exits in that case.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from redoubt.interfaces import FileJob, RemoveFile, SaveFile
from redoubt.persist.aof.manifest import Manifest, ManifestEntry
from redoubt.persist.aof.peak import ReplayPeak

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

OFF: Final = "off"
# the first base file is being written, and the files on disk are outdated
WAIT_REWRITE: Final = "wait-rewrite"
ON: Final = "on"

RETRY_MS: Final = 1000


class AofFiles:
    """The files that make up the AOF."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.peak = ReplayPeak(state)
        self.stage = OFF
        self.manifest = Manifest(state.config.appendfilename)
        # A copy of `dir`, which may change while the AOF is off.
        self.data_directory = state.config.dir
        self.size = 0  # of all files
        self.base_size = 0  # of all files after the last rewrite, or at startup
        self.failed_commands = 0  # skipped by the load at startup
        # The last disk error, or empty.
        self.error = ""
        self.tried_ms = 0
        self.is_manifest_stale = False
        # The manifest on disk still names the files of an outdated dataset.
        self.is_base_unlisted = False
        # The files are unreliable until a new base file exists.
        self.is_damaged = False

    def directory(self) -> str:
        return f"{self.data_directory}/{self.state.config.appenddirname}"

    def manifest_path(self) -> str:
        return f"{self.directory()}/{self.state.config.appendfilename}.manifest"

    def path_of(self, entry: ManifestEntry) -> str:
        return f"{self.directory()}/{entry.name}"

    def fail(self, text: str, error: str) -> None:
        if not self.error:
            log.warning("%s", text)
        self.error = error
        self.state.persistence.refresh_gate()
        if self.state.config.appendfsync == "always" and self.stage == ON:
            self.state.close_unanswered()  # their replies would promise durability

    def recover(self) -> None:
        if self.error:
            self.error = ""
            log.warning("AOF write error looks solved. The server can write again.")
            self.state.persistence.refresh_gate()

    def save_manifest(self) -> None:
        self.is_manifest_stale = True
        job = SavedManifest(self, self.manifest)
        self.state.effects.append(SaveFile(job, self.manifest_path(), job.chunks()))

    def manifest_saved(self, history: list[ManifestEntry], error: str, now_ms: int) -> None:
        """After a successful save, remove the history files and save the manifest again without them."""
        if error:
            self.fail(f"Error writing the AOF manifest: {error}", error)
            return
        self.is_manifest_stale = self.is_base_unlisted = False
        if not self.is_damaged:
            self.recover()
        if history:
            for entry in history:
                self.state.effects.append(RemoveFile(self.path_of(entry)))
            self.manifest.history = []
            self.save_manifest()


class SavedManifest(FileJob):
    """A manifest save. The text is rendered when the effect runs, after all earlier writes."""

    def __init__(self, owner: AofFiles, manifest: Manifest) -> None:
        self.owner = owner
        self.manifest = manifest
        self.history: list[ManifestEntry] = []

    def chunks(self) -> Iterator[bytes]:
        self.history = list(self.manifest.history)
        yield self.manifest.text()

    def done(self, error: str, now_ms: int) -> None:
        self.owner.manifest_saved(self.history, error, now_ms)
