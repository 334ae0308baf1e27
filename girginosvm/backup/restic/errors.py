"""The errors of repositories."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# For callers that handle these errors.
DAMAGED: Final = "backup-damaged"
LOCKED: Final = "repository-locked"


def damaged(reason: Message) -> HostError:
    return HostError(
        "backup-damaged",
        phrase("the backup is damaged: {reason}", reason=reason),
        hint=phrase("Find out which backups are intact: girginosvm vm backup verify BACKUP"),
    )


def file_changed(kind: str, name: str) -> HostError:
    return damaged(phrase("the file {file} at the destination has been changed or cut off", file=_path(kind, name)))


def file_missing(kind: str, name: str) -> HostError:
    return damaged(phrase("the file {file} is missing at the destination", file=_path(kind, name)))


def chunk_missing(chunk: bytes) -> HostError:
    return damaged(phrase("the chunk {chunk} is missing at the destination", chunk=chunk.hex()[:16]))


def entry_missing(name: str) -> HostError:
    return damaged(phrase("it has no complete file {name}", name=name))


def wrong_key() -> HostError:
    return HostError(
        "repository-key-wrong",
        phrase("the recovery key does not open this repository"),
        hint=phrase("Add the key that the backups were made with: girginosvm backup key add --key-file FILE"),
    )


def locked(host: Message | str) -> HostError:
    return HostError(
        "repository-locked",
        phrase("the repository is in use by a process on {host}", host=host),
        hint=phrase("Try again later. The lock of a process that has ended expires within 30 minutes."),
    )


def lock_lost() -> HostError:
    return HostError(
        "repository-locked",
        phrase("the lock of the repository has expired or was removed, so the backup was not saved"),
        hint=phrase("Check the connection to the destination and the clocks of the nodes, then try again."),
    )


def same_place() -> HostError:
    return HostError(
        "destination-failed", phrase("the destination of the copies must differ from the destination of the backups")
    )


def _path(kind: str, name: str) -> str:
    return kind if kind == "config" else f"{kind}/{name}"
