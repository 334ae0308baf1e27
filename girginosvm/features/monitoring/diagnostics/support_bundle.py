"""The request for a support bundle of a node."""

from typing import ClassVar

from girginosvm.core.action import StreamingRequest, action


@action("GET /v1/doctor/bundle", permission="diagnostics.collect", summary="Download a support bundle of this node")
class DownloadSupportBundle(StreamingRequest, frozen=True, kw_only=True):
    """The file that `doctor bundle` writes: logs and diagnostics of the connected node, without secrets."""

    media_type: ClassVar[str] = "application/octet-stream"
