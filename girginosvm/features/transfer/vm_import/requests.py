"""The requests about imports that an agent answers itself."""

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, StreamingRequest, action
from girginosvm.core.fields import field
from girginosvm.features.transfer.vm_import.fields import ImportFields, UploadId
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
    """The answer has the ID `upload`. Give it with each further file and with the import, and send all of these to the
    same node. Files that no import uses are deleted after two hours."""

    is_upload: ClassVar[bool] = True

    name: Annotated[str, field("Name of the file, without a directory.", min_length=1, max_length=240)]
    upload: UploadId = ""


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
