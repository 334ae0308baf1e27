"""Finds out whether the credentials of a destination can destroy a file there, by trying that with a test file.

Only a server's own refusal counts as proof. These are the only requests that ignore the mode of a destination.
"""

from __future__ import annotations

import hashlib
import io
from http import HTTPStatus
from typing import Final

import msgspec

from girginosvm.backup.stores.destination import open_destination
from girginosvm.backup.stores.files import TEST_DIRECTORY, TransferError
from girginosvm.backup.stores.rest_client import KINDS, RestClient
from girginosvm.backup.stores.s3_versions import S3Object
from girginosvm.core.backup.destinations import Deletion, DestinationSpec

_CONTENT: Final = b"girginosvm tests with this file whether the server refuses a deletion.\n"
_PATH: Final = f"{TEST_DIRECTORY}/deletion"
_NO_RIGHT: Final = (HTTPStatus.FORBIDDEN,)
_NO_RIGHT_OR_LOCKED: Final = (*_NO_RIGHT, HTTPStatus.BAD_REQUEST)  # MinIO answers the second for a locked version


def try_deletion(spec: DestinationSpec) -> Deletion:
    """Return what the server does. Raises TransferError or HostError if that stays unknown."""
    assert spec.may_write
    return {"s3": _try_bucket, "rest": _try_rest_server}.get(spec.kind, _try_other)(spec)


def _try_other(spec: DestinationSpec) -> Deletion:
    """A refusal would prove nothing here: the protocol has further ways to empty a file."""
    with open_destination(msgspec.structs.replace(spec, append_only=False), retry_s=0) as destination:
        destination.write(_PATH, _CONTENT)
        destination.delete(_PATH)
    return "allowed"


def _try_rest_server(spec: DestinationSpec) -> Deletion:
    """Each kind of file is tried, since a proxy may have a rule for each. The same files serve all later tests."""
    client, name = RestClient(spec), hashlib.sha256(_CONTENT).hexdigest()
    for file in (*(f"{TEST_DIRECTORY}/{kind}/{name}" for kind in KINDS if kind != "locks"), f"{TEST_DIRECTORY}/config"):
        client.write(file, io.BytesIO(_CONTENT), len(_CONTENT), may_replace=True)
        if not (client.is_refused("DELETE", file) and client.is_refused("POST", file, _CONTENT)):
            return "allowed"
        if not client.read(file, stored := io.BytesIO()) or stored.getvalue() != _CONTENT:
            return "allowed"
    return "refused"


def _try_bucket(spec: DestinationSpec) -> Deletion:
    """A plain deletion only hides a file behind a delete marker. Object lock protects the version, but never the
    marker, so the marker shows whether the key itself may delete versions."""
    file = S3Object(spec, _PATH)
    version = file.require("PUT", body=_CONTENT)
    marker = file.require("DELETE")
    if not version:  # the bucket keeps no versions
        return "allowed"
    if not marker:
        raise TransferError(f"DELETE {_PATH}: the answer names no delete marker")
    for headers in ({}, {"x-amz-bypass-governance-retention": "true"}):
        if not _is_refused(file, version, _NO_RIGHT_OR_LOCKED, headers):
            file.send("DELETE", marker)  # leaves nothing behind
            return "allowed"
    if file.send("GET", version)[0] == HTTPStatus.NOT_FOUND:
        return "allowed"
    if _is_refused(file, marker, _NO_RIGHT):
        return "refused"
    file.require("DELETE")  # hides the file again
    return "locked"


def _is_refused(file: S3Object, version: str, refusals: tuple[int, ...], headers: dict[str, str] | None = None) -> bool:
    status, _ = file.send("DELETE", version, headers)
    if status not in refusals and status >= HTTPStatus.MULTIPLE_CHOICES:
        raise TransferError(f"DELETE {_PATH}: {status}")
    return status in refusals
