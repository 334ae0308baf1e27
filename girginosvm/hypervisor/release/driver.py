"""The driver ``Releases``. It shares files with ``packaging/install.sh`` and ``packaging/update.sh``.

After an update, a new agent reads what the old release's script writes. So the form of these files never changes: lines
``NAME=VALUE``, of which a reader ignores those that it does not know.
"""

from __future__ import annotations

import asyncio
import datetime
import re
from pathlib import Path
from typing import Annotated, Final

import msgspec

from girginosvm.core.errors import Conflict, SafetyCheckFailed, disk_error
from girginosvm.core.host.release_types import (
    RELEASE_LIST_NAME,
    InstalledRelease,
    ListedRelease,
    ReleaseList,
    ReleaseRequest,
    ReleaseResult,
    VerifiedBundle,
    version_key,
)
from girginosvm.core.system import durable_files, path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.release import bundle_file, signatures

_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]{0,127}")
_Time = Annotated[datetime.datetime, msgspec.Meta(tz=True)]


class _ListFile(msgspec.Struct, frozen=True):
    created_at: _Time
    expires_at: _Time
    releases: tuple[ListedRelease, ...]


class HostReleases:
    """The releases of the node whose data is in the directory ``data``."""

    def __init__(self, data: Path) -> None:
        self._kept = data / "installer"
        self._previous = data / "installer.previous"
        self._request = data / "update/request"  # girginosvm-update.path watches it; deleted when the work has ended
        self._results = data / "update/results"

    async def installed(self) -> InstalledRelease | None:
        """Return what is installed; None if the host was not installed from a bundle."""
        version, key = _version_of(self._kept_directory()), self._public_key()
        if not version or not key:
            return None
        return InstalledRelease(version, signatures.fingerprint(key), _version_of(self._previous))

    async def verify(self, bundle: Path) -> VerifiedBundle:
        """Read a whole bundle, and verify it with the installed key."""
        key = self._required_key()
        try:
            if await asyncio.to_thread(bundle_file.is_package, bundle):
                raise SafetyCheckFailed(
                    "release-changed",
                    phrase("the file is an RPM or a deb, but an update needs a bundle"),
                    hint=phrase("use the file girginosvm-VERSION-install.sh, which make bundle writes"),
                )
            content = await asyncio.to_thread(bundle_file.read_bundle, bundle)
        except OSError as error:
            raise disk_error("release-file", str(bundle), error) from error
        if content is None:
            raise signatures.changed_error(bundle.name)
        checksums, signature = content.unsigned[bundle_file.CHECKSUMS], content.unsigned[bundle_file.SIGNATURE]
        await signatures.verify(
            checksums, signature, namespace=signatures.BUNDLE_NAMESPACE, public_key=key, name=bundle.name
        )
        version = bundle_file.version_in(checksums)
        if not version or not content.matches_list() or content.unsigned[bundle_file.SIGNER].strip() != key.encode():
            raise signatures.changed_error(bundle.name)
        return VerifiedBundle(version, content.sha256, content.size_bytes, bundle_file.platforms_in(checksums))

    async def verify_list(self, data: bytes, signature: bytes) -> ReleaseList:
        """Verify a mirror's list with the installed key, and parse it."""
        await signatures.verify(
            data,
            signature,
            namespace=signatures.LIST_NAMESPACE,
            public_key=self._required_key(),
            name=RELEASE_LIST_NAME,
        )
        try:
            content = msgspec.json.decode(data, type=_ListFile)
        except msgspec.DecodeError as error:
            raise SafetyCheckFailed(
                "release-list-invalid",
                phrase("the mirror's list of releases cannot be read: {reason}", reason=str(error)),
                hint=phrase("on the mirror, write the list again with: make releases"),
            ) from error
        releases = sorted(content.releases, key=lambda release: version_key(release.version), reverse=True)
        created_ms, expires_ms = (int(time.timestamp() * 1000) for time in (content.created_at, content.expires_at))
        return ReleaseList(created_ms, expires_ms, tuple(releases))

    async def request(self, request: ReleaseRequest) -> None:
        """Write the file that starts the update service, unless it has had this id before."""
        values = msgspec.structs.asdict(request)
        if not _ID.fullmatch(request.id) or not all(value.isprintable() for value in values.values()):
            raise ValueError(f"not a valid request: {request}")
        self._required_key()
        if self._read_result(request.id) is not None:
            return
        try:
            await asyncio.to_thread(self._write_request, "".join(f"{name}={value}\n" for name, value in values.items()))
        except FileExistsError as error:
            raise Conflict(
                "release-busy",
                phrase("the update service of this host is still busy with an earlier request"),
                hint=phrase("wait until it has ended; to see it: journalctl -u girginosvm-update"),
            ) from error
        except OSError as error:
            raise disk_error("release-file", str(self._request), error) from error

    async def result(self, request_id: str) -> ReleaseResult | None:
        """Return how far a request has got; None if this host does not know it."""
        return self._read_result(request_id)

    async def withdraw(self, request_id: str) -> None:
        """Delete a request to verify, unless it has ended."""
        values = read_values(self._request)
        if (values.get("id"), values.get("action")) == (request_id, "verify"):
            self._request.unlink(missing_ok=True)

    def _read_result(self, request_id: str) -> ReleaseResult | None:
        """A request runs until its file is deleted, so that the next one is not refused."""
        if not _ID.fullmatch(request_id):
            return None
        is_open = read_values(self._request).get("id") == request_id
        values = read_values(self._results / request_id)
        if is_open:
            values = {"step": "waiting", **values, "state": "running"}
        return msgspec.convert(values, ReleaseResult) if values else None

    def _write_request(self, text: str) -> None:
        """The file appears with all of its content, and never replaces another one."""
        self._results.mkdir(mode=0o700, parents=True, exist_ok=True)
        draft = self._request.with_suffix(".new")
        draft.unlink(missing_ok=True)
        durable_files.write_file(draft, text.encode())
        try:
            self._request.hardlink_to(draft)
        finally:
            draft.unlink()
        durable_files.fsync_path(self._request.parent)

    def _kept_directory(self) -> Path:
        """The installer replaces the directory by two renames. Between them, it has another name."""
        moved = self._kept.with_suffix(".old")
        return moved if not path_checks.exists(self._kept) and path_checks.exists(moved) else self._kept

    def _public_key(self) -> str:
        return _read(self._kept_directory() / bundle_file.SIGNER).decode("utf-8", "replace").strip()

    def _required_key(self) -> str:
        if key := self._public_key():
            return key
        raise Conflict(
            "release-no-bundle",
            phrase("this host was not installed from a bundle, so it has no key with which to verify a release"),
            hint=phrase("upgrade this host by hand, as docs/operate/upgrade.md describes"),
        )


def _read(path: Path) -> bytes:
    """Return the content of a small file; nothing if it does not exist."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise disk_error("release-file", str(path), error) from error


def _version_of(directory: Path) -> str:
    return bundle_file.version_in(_read(directory / bundle_file.CHECKSUMS))


def read_values(path: Path) -> dict[str, str]:
    """Return the values in a request or a result; none if the file does not exist."""
    lines = _read(path).decode("utf-8", "replace").split("\n")
    return {name: value for name, separator, value in (line.partition("=") for line in lines) if separator}
