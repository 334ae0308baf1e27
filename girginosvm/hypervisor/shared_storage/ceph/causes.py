"""Turns the error numbers of Ceph into errors that say what to do."""

from __future__ import annotations

import base64
import errno
import re
import shlex
from collections.abc import Mapping, Sequence
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import CephSettings
from girginosvm.core.texts.phrases import phrase

BLOCKLISTED: Final = errno.ESHUTDOWN
FULL: Final = (errno.ENOSPC, errno.EDQUOT)
WRITE_PROFILE: Final = "rbd"
READ_PROFILE: Final = "rbd-read-only"
_OLD_KEY_TYPE: Final = 1  # aes
_KEY_TYPE_NAMES: Final = {2: "aes256k"}
_MONITOR_RIGHTS: Final = 'profile rbd, allow command "osd blocklist" with blocklistop=rm'


def no_answer(settings: CephSettings) -> HostError:
    """Return the error for a call that has reached its time limit."""
    detail = phrase(
        "Ceph at {monitors} does not answer; check `ceph status`, and that this node reaches the monitors "
        "(ports 3300 and 6789) and the OSDs (ports 6800 to 7568)",
        monitors=", ".join(settings.monitors),
    )
    return HostError("pool-unavailable", detail)


def wrong_key(settings: CephSettings) -> HostError:
    """Return the error for a key that is damaged, or that the monitors refuse."""
    detail = phrase(
        "Ceph does not know the user {user} with this key; this prints the key: ceph auth get-key client.{user}",
        user=settings.user,
    )
    return HostError("pool-access-denied", detail)


def newer_key_type(key: str) -> str:
    """Return the type of a key that librados cannot read before 19.2.6 and 20.2.4, or an empty text for aes."""
    try:
        number = int.from_bytes(base64.b64decode(key)[:2], "little") or _OLD_KEY_TYPE
    except ValueError:  # it is no key of any type
        return ""
    return "" if number == _OLD_KEY_TYPE else _KEY_TYPE_NAMES.get(number, str(number))


def unreadable_key(settings: CephSettings, key: str) -> HostError:
    """Return the error for a key of a type that the libraries of this host do not know."""
    detail = phrase(
        "the key of the Ceph user {user} has the type {kind}, which librbd1 on this node cannot read; install librbd1 "
        "and librados2 19.2.6, 20.2.4 or later on all nodes, or use a key of the type aes, which Ceph has to allow: "
        "girginosvm explain pool-access-denied",
        user=settings.user,
        kind=newer_key_type(key),
    )
    return HostError("pool-access-denied", detail)


def of_connection(error: OSError, settings: CephSettings) -> HostError:
    """Return why the monitors have not let a client in."""
    if isinstance(error, PermissionError):
        return wrong_key(settings)
    if error.errno == errno.ETIMEDOUT:
        return no_answer(settings)
    detail = phrase(
        "cannot connect to Ceph at {monitors} ({reason}); check the names and addresses of the monitors",
        monitors=", ".join(settings.monitors),
        reason=error.strerror,
    )
    return HostError("pool-unavailable", detail)


def missing_pool(settings: CephSettings) -> HostError:
    """Return the error for a pool that Ceph does not have."""
    detail = phrase("Ceph has no pool {pool}; `ceph osd pool ls` lists its pools", pool=settings.pool)
    return HostError("pool-unsuitable", detail)


def missing_right(
    error: OSError, settings: CephSettings, needed: Sequence[str], present: Mapping[str, str] | None
) -> HostError:
    """Return the error for a denied call. The user has to write to the pools ``needed``.

    ``present`` has its profiles in other pools. If those are not known, no command is offered that replaces them."""
    profiles = {**(present or {}), **dict.fromkeys(needed, WRITE_PROFILE)}
    in_pools = ", ".join(f"profile {profile} pool={_quoted(pool)}" for pool, profile in profiles.items())
    rights = shlex.join(("mon", _MONITOR_RIGHTS, "osd", in_pools))
    if present is None:
        detail = phrase(
            "the Ceph user {user} lacks a right ({reason}); `ceph auth get client.{user}` shows its rights. Keep them, "
            "and add: {rights}",
            user=settings.user,
            reason=error.strerror,
            rights=rights,
        )
    else:
        detail = phrase(
            "the Ceph user {user} lacks a right ({reason}). The following command replaces all its rights, and keeps "
            "only those for whole pools of RBD; add others that `ceph auth get client.{user}` shows: {command}",
            user=settings.user,
            reason=error.strerror,
            command=f"ceph auth caps {shlex.quote(f'client.{settings.user}')} {rights}",
        )
    return HostError("pool-access-denied", detail)


def _quoted(pool: str) -> str:
    """Return the name of a pool as the rights of a Ceph user have it."""
    return pool if re.fullmatch(r"[\w.-]+", pool, re.ASCII) else f'"{pool}"'


def of_call(error: OSError, settings: CephSettings) -> HostError:
    """Return why a call of a connected client has failed."""
    if isinstance(error, PermissionError):
        return missing_right(error, settings, (settings.pool,), {})
    if error.errno == errno.ETIMEDOUT:
        return no_answer(settings)
    if error.errno == BLOCKLISTED:
        detail = phrase("the connection of this node to Ceph was fenced or replaced during the work; try again")
        return HostError("pool-unavailable", detail)
    if error.errno in FULL:
        detail = phrase(
            "the Ceph pool {pool} or its data pool is full; delete data, add OSDs or raise the quota",
            pool=settings.pool,
        )
        return HostError("disk-full", detail)
    detail = phrase("the Ceph pool {pool} reports an error: {reason}", pool=settings.pool, reason=error.strerror)
    return HostError("volume-failed", detail)
