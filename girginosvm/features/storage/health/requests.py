"""The request for the health of storage, which each node answers from a scan of its own disks."""

from typing import Annotated

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.storage.health.responses import StorageHealth


@action(
    "GET /v1/storage/health",
    cli="storage health",
    permission="disk.read",
    summary="Check disks, RAID arrays and free space",
    response=StorageHealth,
    examples=("girginosvm status --storage", "girginosvm status --storage --node n2 -f json"),
)
class ShowStorageHealth(AgentRequest, frozen=True, kw_only=True):
    """Every node reads SMART, the kernel's I/O errors, software RAID, and the free space of its pools and its database.
    Sleeping disks are not woken. The check works even without a quorum. Exit code: 0 without problems, 1 with warnings
    or if something is unknown, 2 with failures.
    """

    node: Annotated[str, field("Only this node or witness.", max_length=63)] = ""
    max_age_s: Annotated[
        int, field("Accept a scan that is at most this old.", flag="max-age", unit="seconds", ge=0, le=600)
    ] = 0
