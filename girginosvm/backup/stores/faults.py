"""Tells from the error of a step what is wrong with the destination."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.backup.stores.files import TransferError
from girginosvm.core.backup.contacts import Fault

_WRONG_CREDENTIALS: Final = re.compile(
    r"unable to authenticate|login incorrect|401 unauthorized|invalid_grant|invalid_client|InvalidAccessKeyId"
    r"|SignatureDoesNotMatch|private key|unexpected message type 51|\b530 [\"a-z]",
    re.I,
)
_FORBIDDEN: Final = re.compile(r"\bforbidden\b|access ?denied|permission denied|not permitted|read-only file sys", re.I)
# A firewall on the node forbids a connection with the same words as a server forbids a file.
_NO_CONNECTION: Final = re.compile(r"\b(connect|dial tcp)\b", re.I)


def fault_of(error: TransferError, *, can_read: bool) -> Fault:
    """``can_read``: the step was a change, and the destination is known to answer other steps."""
    if error.is_full:
        return "full"
    if _WRONG_CREDENTIALS.search(str(error)):
        return "refused"
    if _FORBIDDEN.search(str(error)) and not _NO_CONNECTION.search(str(error)):
        return "unwritable" if can_read else "refused"
    return "unreachable"
