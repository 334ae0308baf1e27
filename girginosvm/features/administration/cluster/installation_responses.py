"""Response types of the installation feature."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.texts.messages import Message

# The steps of an installation, in order.
STEPS: Final = ("connect", "check", "copy", "install", "join")


class HostKey(msgspec.Struct, frozen=True, kw_only=True):
    """The SSH host key that a host presents. ``fingerprint`` has the format of OpenSSH: ``SHA256:...``."""

    address: str
    port: int
    kind: str
    fingerprint: str


class InstallationError(msgspec.Struct, frozen=True):
    """Why an installation failed, and what to do next. ``family``: the class of the error. ``detail_said`` and
    ``hint_said``: code and values of these texts, for translation."""

    family: str
    code: str
    detail: str
    hint: str
    detail_said: Message | None = None
    hint_said: Message | None = None


class Step(msgspec.Struct, frozen=True, kw_only=True):
    """A step of an installation. ``name``: connect, check, copy, install, join. ``state``: waiting, running, done,
    failed. ``progress``: percent, null if it is unknown."""

    name: str
    state: str
    progress: int | None = None


class Installation(msgspec.Struct, frozen=True, kw_only=True):
    """An installation over SSH. ``state``: running, done, failed. ``output``: the last lines of the installer.
    ``node``: the name of the new node, empty until it is a member."""

    id: str
    address: str
    port: int
    user: str
    host_key: str
    witness: bool
    name: str
    state: str
    steps: tuple[Step, ...]
    output: tuple[str, ...]
    problem: InstallationError | None
    node: str
    actor: str
    started_at: str
    finished_at: str | None


class Installations(msgspec.Struct, frozen=True):
    """The installations that the connected node has started since its own start, newest first. ``unavailable``: why it
    cannot install other hosts."""

    items: list[Installation]
    unavailable: InstallationError | None
