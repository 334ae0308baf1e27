"""What the node that gets a request does: it reads the source, and keeps credentials and files for the VM's node."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.converter.addresses import SourceAddress, parse_source
from girginosvm.core.converter.file_jobs import DescribeFiles
from girginosvm.core.converter.remote_jobs import DescribeRemote, RemoteSource
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.downloads import Attachment
from girginosvm.core.errors import Forbidden, Invalid, Unavailable, field_error
from girginosvm.core.feature_levels import newest_version
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.transfer.vm_import import commands, local_files, requests
from girginosvm.features.transfer.vm_import.fields import ImportChoices, ImportFields, SignInFields
from girginosvm.features.transfer.vm_import.firewall_and_protection import Safety
from girginosvm.features.transfer.vm_import.guest.notes import first_notes
from girginosvm.features.transfer.vm_import.interfaces import map_port_groups
from girginosvm.features.transfer.vm_import.kept_credentials import import_credentials
from girginosvm.features.transfer.vm_import.kept_settings import choose_kept
from girginosvm.features.transfer.vm_import.plan import choose_pools
from girginosvm.features.transfer.vm_import.preview import preview_import
from girginosvm.features.transfer.vm_import.reports import ContinueImport, CreateImport
from girginosvm.features.transfer.vm_import.responses import ImportPreview
from girginosvm.features.transfer.vm_import.task import ImportOrigin, get_task
from girginosvm.features.transfer.vm_import.trial_boot import show_screenshot
from girginosvm.features.vm.vm.service import get_vm

# No action has this permission, so only administrators do: the node connects to an address that the caller chooses.
CONNECT: Final = "import.connect"


async def _preview(context: NodeContext, request: requests.PreviewImport, actor: Actor) -> ImportPreview:
    source, origin, _ = await _describe(context, request, actor)
    source, choices = await _with_choices(context, source, request)
    safety = Safety(request.firewall, request.protect)
    return await context.read(
        lambda reader: preview_import(reader, source, choices, origin, request.pools, safety=safety)
    )


async def _start(context: NodeContext, command: commands.StartImport, actor: Actor) -> CreateImport:
    source, origin, remote = await _describe(context, command, actor)
    source, choices = await _with_choices(context, source, command)
    if remote is not None:
        import_credentials(context).keep(origin.ticket, remote)
    return CreateImport(
        choices=choices,
        origin=origin,
        source=source.for_log(),
        bandwidth_mib_s=command.bandwidth_mib_s,
        disks=command.disk_choice(),
        kept=source.kept,
        firewall=command.firewall,
        protect=command.protect,
        keep_interface_names=command.keep_interface_names,
        nic_places=source.nic_places,
        pools=await context.read(lambda reader: choose_pools(reader, source, command.pools, command.pool)),
    )


async def _with_choices(
    context: NodeContext, source: DescribedVm, request: ImportFields
) -> tuple[DescribedVm, ImportChoices]:
    source, pairs = await context.read(lambda db: map_port_groups(db, source, request.networks, request.network))
    return source, replace(request.choices(), networks=pairs)


async def _describe(
    context: NodeContext, request: ImportFields, actor: Actor
) -> tuple[DescribedVm, ImportOrigin, RemoteSource | None]:
    """Read the source, and add the remarks that hold for each kind of source."""
    source, origin, remote = await _read_source(context, request, actor)
    choice = request.disk_choice()
    choice.check(source.disk_names, source.disks_of_other_sizes)
    level = await context.read(lambda reader: reader.level)
    kept, losses = choose_kept(source, can_keep=newest_version(CreateImport.action.levels, level) > 1, level=level)
    keeps_names = request.keep_interface_names
    of_guest = await context.read(lambda reader: first_notes(reader, source, request.os, keeps_names=keeps_names))
    remarks = (*source.remarks, *choice.remarks(source.disk_names), *losses, *of_guest)
    return replace(source.with_mapped_nics(request.networks), remarks=remarks, kept=kept), origin, remote


async def _read_source(
    context: NodeContext, request: ImportFields, actor: Actor
) -> tuple[DescribedVm, ImportOrigin, RemoteSource | None]:
    if bool(request.source) == bool(request.upload):
        detail = phrase("give either a source or the ID of an upload")
        raise Invalid("body-invalid", detail, errors=(field_error("/source", detail),))
    if request.upload:
        files = local_files.open_upload(context, request.upload)
        job = DescribeFiles(str(local_files.directory_of(context, request.upload)), request.disk_choice())
        async with context.workers.unpacking_slot:
            source = await context.workers.run(job)
        return source, ImportOrigin(holder=context.node, ticket=request.upload, files=files), None
    access.authorize(actor, CONNECT)
    origin, remote = sign_in(context, request, parse_source(request.source), request.host_key)
    context.log.info("import.source", source=origin.url, by=actor.name)
    async with context.workers.listing_slots:
        return await context.workers.run(DescribeRemote(remote, request.disk_choice())), origin, remote


def sign_in(
    context: NodeContext, request: SignInFields, address: SourceAddress, host_key: str
) -> tuple[ImportOrigin, RemoteSource]:
    """Return what the log may know of a source, and the source with the credentials of a request."""
    if not (request.password or request.private_key):
        detail = phrase("a password or a private key is needed")
        raise Invalid("body-invalid", detail, errors=(field_error("/password", detail),))
    remote = RemoteSource(
        address=address,
        host_key=host_key,
        password=request.password,
        private_key=request.private_key,
        passphrase=request.passphrase,
    )
    ticket = local_files.new_ticket(context)
    return ImportOrigin(holder=context.node, ticket=ticket, url=str(address), host_key=host_key), remote


async def _continue(context: NodeContext, command: commands.NextPass, actor: Actor) -> ContinueImport:
    """Another host key needs the credentials again, so that nobody can send those of another user to a new host."""
    known, origin = (await context.read(lambda reader: get_task(reader, command.name))).origin, None
    if known.url:
        access.authorize(actor, CONNECT)
        if command.password or command.private_key or command.host_key not in ("", known.host_key):
            origin, remote = sign_in(context, command, parse_source(known.url), command.host_key or known.host_key)
            import_credentials(context).keep(origin.ticket, remote)
    is_last = isinstance(command, commands.FinishImport)
    return ContinueImport(vm=command.name, is_last=is_last, origin=origin, bandwidth_mib_s=command.bandwidth_mib_s)


async def _link_file(context: NodeContext, request: requests.LinkImportFile, actor: Actor) -> dict[str, str]:
    if actor.kind != "local":
        raise Forbidden(
            "permission-missing", phrase("only root on the node may import a file directly from the node's file system")
        )
    return await local_files.link_file(context, request)


async def _remove_upload(context: NodeContext, request: requests.RemoveImportUpload, actor: Actor) -> dict[str, str]:
    local_files.open_upload(context, request.upload)
    await local_files.require_unused(context, request.upload)
    await local_files.remove_directory(context, request.upload)
    return {"upload": request.upload}


async def _origin_for(context: NodeContext, vm: str, actor: Actor) -> ImportOrigin:
    task, row = await context.read(lambda reader: (get_task(reader, vm), get_vm(reader, vm)))
    if actor.id != f"node:{row.node}":
        raise Forbidden("permission-missing", phrase("only the node of the VM may ask for this"))
    return task.origin


async def _relay_file(context: NodeContext, request: requests.RelayImportFile, actor: Actor) -> Attachment:
    origin = await _origin_for(context, request.name, actor)
    if request.position >= len(origin.files):
        raise local_files.missing_upload(context)
    return local_files.send_file(context, origin.ticket, origin.files[request.position])


async def _relay_credentials(
    context: NodeContext, request: requests.RelayImportCredentials, actor: Actor
) -> Attachment:
    origin = await _origin_for(context, request.name, actor)
    if origin.ticket != request.ticket:
        raise Unavailable("vm-busy", phrase("the request has not reached node {node} yet", node=context.node_name))
    data = msgspec.json.encode(import_credentials(context).get(origin.ticket))

    async def send() -> AsyncIterator[bytes]:
        yield data

    return Attachment("credentials", len(data), send(), lambda: asyncio.sleep(0))


HANDLERS: Final[dict[type, Any]] = {
    commands.StartImport: _start,
    commands.FinishImport: _continue,
    commands.ResumeImport: _continue,
    requests.PreviewImport: _preview,
    requests.LinkImportFile: _link_file,
    requests.ShowImportScreenshot: show_screenshot,
    requests.RemoveImportUpload: _remove_upload,
    requests.RelayImportFile: _relay_file,
    requests.RelayImportCredentials: _relay_credentials,
}
