"""The request with which an administrator has a node download an image from a URL."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import ImageName, field


@action(
    "POST /v1/images/download",
    permission="image.download",
    summary="Let the node download an image from a URL",
    response=dict[str, str],
    status=201,
)
class DownloadImage(AgentRequest, frozen=True, kw_only=True):
    """The node treats the file like an upload, and answers when the image is ready. It follows redirects, and refuses
    link-local addresses and its own loopback addresses."""

    name: Annotated[ImageName, field("Name of the image.")]
    url: Annotated[str, field("The http(s) URL of the file.", min_length=1, max_length=999)]
    sha256: Annotated[
        str,
        field(
            "SHA-256 checksum that the file must have; empty: any.",
            pattern=r"^([0-9A-Fa-f]{64})?$",
            pattern_help="64 hexadecimal digits",
        ),
    ] = ""
    firmware: Annotated[
        Literal["auto", "bios", "uefi"],
        field("Firmware of new VMs from this image; auto: detect it from the OVF or the partitions."),
    ] = "auto"
    disk: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=255)] | None, field("Which disk of an OVA to take; 0 is the first.")
    ] = None
