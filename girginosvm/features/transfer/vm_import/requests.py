"""The requests about imports that an agent answers itself."""

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, StreamingRequest, action
from girginosvm.core.fields import field
from girginosvm.features.ha.guest_probe.queries import Screenshot
from girginosvm.features.transfer.vm_import.fields import ImportFields, ImportRef, UploadId
from girginosvm.features.transfer.vm_import.responses import ImportPreview


@action(
    "POST /v1/import-previews",
    permission="import.create",
    summary="Show what an import would create",
    response=ImportPreview,
)
class PreviewImport(ImportFields, AgentRequest, frozen=True, kw_only=True):
    """Reads the source, and reserves nothing. Quotas are checked only by the import itself."""


@action("POST /v1/import-uploads", permission="import.create", summary="Upload a file for an import", status=201)
class UploadImportFile(StreamingRequest, frozen=True, kw_only=True):
    """The answer has the ID `upload`. Give it with each further file and with the import, and send all these requests
    to the same node. Files that no import uses are deleted after two hours."""

    is_upload: ClassVar[bool] = True

    name: Annotated[str, field("Name of the file, without a directory.", min_length=1, max_length=240)]
    upload: UploadId = ""


@action(
    "POST /v1/import-links",
    permission="import.create",
    summary="Add a file of this host to an upload, without copying it",
    response=dict[str, str],
)
class LinkImportFile(AgentRequest, frozen=True, kw_only=True):
    """Only for root on the node. The answer has the ID `upload`, which is empty if the file has to be uploaded."""

    name: Annotated[str, field("Name of the file, without a directory.", min_length=1, max_length=240)]
    upload: UploadId = ""
    path: Annotated[str, field("Absolute path of the file.", min_length=1, max_length=4096)]
    inode: Annotated[str, field("DEVICE:INODE of the file, since the node may see other mounts.", max_length=50)]


@action(
    "GET /v1/imports/{name}/screenshot",
    cli="vm import screenshot",
    permission="vm.console",
    summary="Get the screen of the guest from the last trial boot of an import",
    response=Screenshot,
)
class ShowImportScreenshot(AgentRequest, frozen=True, kw_only=True):
    """The command line writes a PNG image to the standard output: `girginosvm vm import show --screenshot web01 >
    boot.png`. The screenshot is deleted when the import ends."""

    name: ImportRef


@action(
    "DELETE /v1/import-uploads/{upload}",
    permission="import.create",
    summary="Delete files that were uploaded for an import",
    response=dict[str, str],
)
class RemoveImportUpload(AgentRequest, frozen=True, kw_only=True):
    """Files that an import uses stay until it has ended."""

    upload: Annotated[str, field("ID of the upload.", pattern=r"^[0-9a-f]{32}$", max_length=32)]


@action("GET /v1/imports/{name}/file", permission="vm.report", summary="Send an uploaded file to the node of its VM")
class RelayImportFile(StreamingRequest, frozen=True, kw_only=True):
    """Only the node of the VM gets it."""

    media_type: ClassVar[str] = "application/octet-stream"

    name: Annotated[str, field("ID of the VM.", max_length=64)]
    position: Annotated[int, field("Position of the file in its upload.", ge=0)] = 0


@action(
    "GET /v1/imports/{name}/credentials",
    permission="vm.report",
    summary="Send the credentials of an import to the node of its VM",
)
class RelayImportCredentials(StreamingRequest, frozen=True, kw_only=True):
    """Only the node of the VM gets them."""

    media_type: ClassVar[str] = "application/octet-stream"

    name: Annotated[str, field("ID of the VM.", max_length=64)]
    ticket: Annotated[str, field("ID of the credentials.", max_length=32)] = ""
