"""Requests about releases that a node answers itself, since they need its files, its key or the mirror."""

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, StreamingRequest, action
from girginosvm.core.fields import field
from girginosvm.features.administration.update import responses


@action(
    "GET /v1/update/releases",
    cli="update check",
    permission="update.check",
    summary="Ask the mirror for newer releases",
    response=responses.UpdateCheck,
)
class CheckForUpdate(AgentRequest, frozen=True, kw_only=True):
    """Without a mirror no server is contacted. `update mirror set` chooses one."""


@action(
    "POST /v1/update/apply",
    cli="update apply",
    permission="update.apply",
    summary="Install a newer release on all nodes, one after the other",
    response=responses.UpdatePlan,
    status=202,
    examples=(
        "girginosvm update apply --backup",
        "girginosvm update apply --file girginosvm-0.5.0-install.sh --dry-run",
    ),
)
class ApplyUpdate(AgentRequest, frozen=True, kw_only=True):
    """Each node verifies the release, and the center is backed up. VMs neither stop nor move. A node that is not
    healthy afterwards returns to its old release, and the update stops."""

    idempotent: ClassVar[bool] = True

    backup: Annotated[bool, field("Back up the center first. This is also done without the option.")] = False
    destination: Annotated[
        str, field("Where that backup goes; empty: /var/backups on this node.", resource="destination", max_length=63)
    ] = ""
    release: Annotated[str, field("The release on the mirror. Default: the newest one.", max_length=64)] = ""
    bundle: Annotated[
        str,
        field(
            "Instead of the mirror: the checksum of a bundle that was uploaded to this node. --file uploads a "
            "bundle and sets this option.",
            pattern=r"^([0-9a-f]{64})?$",
            pattern_help="64 hexadecimal digits",
        ),
    ] = ""
    force: Annotated[bool, field("Update although `doctor` has critical findings.")] = False
    hold: Annotated[
        bool, field("Keep a rollback possible until you run `update confirm`, instead of for 24 hours.")
    ] = False
    dry_run: Annotated[bool, field("Verify the release and show the order of the nodes; change nothing.")] = False


@action(
    "POST /v1/update/bundles",
    permission="update.apply",
    summary="Upload the bundle of a release",
    response=responses.UploadedBundle,
    status=201,
)
class UploadBundle(StreamingRequest, frozen=True, kw_only=True):
    """The file is the request body, of at most 4 GiB. The node verifies it, and keeps the last one for a day."""

    is_upload: ClassVar[bool] = True


@action("GET /v1/update/bundles/{bundle}", permission="update.report", summary="Send a bundle to another node")
class SendBundle(StreamingRequest, frozen=True, kw_only=True):
    """The other node verifies it with its own key."""

    media_type: ClassVar[str] = "application/octet-stream"

    bundle: Annotated[str, field("Its checksum.", pattern=r"^[0-9a-f]{64}$", pattern_help="64 hexadecimal digits")]
