"""Releases of girginosvm as a host knows them: bundles, the list of a mirror, and requests to its update service."""

from __future__ import annotations

import re
from typing import Annotated, Final, Literal

import msgspec

# As RPM and dpkg write versions: a tilde marks one that comes before the release, such as 0.4.0~rc1.
VERSION_PATTERN: Final = r"[0-9]{1,9}(?:\.[0-9]{1,9}){0,3}(?:~[a-z]{1,9}[0-9]{0,9})?"
RELEASE_LIST_NAME: Final = "releases.json"
RELEASE_LIST_SIGNATURE_NAME: Final = "releases.json.sig"

ReleaseAction = Literal["check", "install", "check-rollback", "rollback", "verify"]
# "returned": the release was installed, did not work, and the one from before runs again.
ReleaseState = Literal["running", "done", "returned", "failed"]
# "waiting": the update service has not begun. "return": the release from before is being installed again.
ReleaseStep = Literal["waiting", "verify", "check", "install", "restart", "watch", "return"]


class InstalledRelease(msgspec.Struct, frozen=True):
    """The bundle from which a host was installed. It changes only when an installation has proved to work."""

    version: str
    key: str  # fingerprint of the key that has signed it, as ssh-keygen shows it
    previous: str = ""  # the version to which the host can roll back; empty if there is none


class VerifiedBundle(msgspec.Struct, frozen=True):
    """A bundle that the installed key has signed. Checksum and size are those of the whole file."""

    version: str
    sha256: str
    size_bytes: int
    platforms: tuple[str, ...]  # for which it has a package


class ListedRelease(msgspec.Struct, frozen=True):
    """A bundle that a mirror offers. ``file`` is its name beside the list."""

    version: Annotated[str, msgspec.Meta(pattern=rf"^{VERSION_PATTERN}\Z")]
    file: Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9][A-Za-z0-9._~+-]{0,199}\Z")]
    sha256: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]
    size_bytes: Annotated[int, msgspec.Meta(gt=0)]
    platforms: tuple[str, ...] = ()  # empty in a list that an earlier release has written


class ReleaseList(msgspec.Struct, frozen=True):
    """The signed list of a mirror, with the newest release first."""

    created_ms: int
    expires_ms: int
    releases: tuple[ListedRelease, ...]


class ReleaseRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Work for the update service. ``check`` and ``check-rollback`` try a release without installing it.

    ``verify`` only verifies the installed bundle, which shows that the service works.
    """

    id: str  # letters, digits, dots and hyphens; another one for each attempt
    action: ReleaseAction
    version: str  # the host refuses a bundle with another version
    bundle: str = ""  # absolute path, not below /tmp; a rollback takes the previous bundle instead


class ReleaseResult(msgspec.Struct, frozen=True):
    """How far a request has got. ``reason`` is the host's own text; it is also set during the step ``return``."""

    state: ReleaseState
    step: ReleaseStep
    reason: str = ""


def version_key(version: str) -> tuple[tuple[int, ...], bool, str, int]:
    """Return a value by which versions sort as in RPM, oldest first. Raises ValueError for another text."""
    if not re.fullmatch(VERSION_PATTERN, version):
        raise ValueError(f"{version!r} is not a version")
    numbers, _, suffix = version.partition("~")
    stage = suffix.rstrip("0123456789")
    return tuple(map(int, numbers.split("."))), not suffix, stage, int(suffix.removeprefix(stage) or -1)


def package_version(name: str) -> str:
    """Return what a program calls itself as RPM writes it: 0.4.0rc1 is 0.4.0~rc1. It is "0" without a number."""
    found = re.match(VERSION_PATTERN, re.sub(r"(?<=[0-9])\.?(?=[a-z])", "~", name, count=1))
    return found[0] if found else "0"


def is_newer(version: str, than: str) -> bool:
    """Return whether ``version`` comes after ``than``."""
    return version_key(version) > version_key(than)
