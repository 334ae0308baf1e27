"""What the node that gets a request does: it reads the host once, and plans or begins an import for each VM."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.converter.addresses import host_of, parse_host
from girginosvm.core.converter.remote_jobs import DescribeSeveral, Description, ListRemote
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.errors import ErrorInfo, Invalid, NoQuorum, OutcomeUnknown, Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.backup.vm_restore.request import as_remarks
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_part_as_user
from girginosvm.features.transfer.host_import import commands
from girginosvm.features.transfer.host_import.requests import MAX_VMS, HostFields, ScanImportHost, StartHostImport
from girginosvm.features.transfer.host_import.responses import HostVm, HostVms
from girginosvm.features.transfer.host_import.selection import ChosenVm, select
from girginosvm.features.transfer.vm_import.fields import ImportChoices, invalid_field, parse_map
from girginosvm.features.transfer.vm_import.firewall_and_protection import Safety
from girginosvm.features.transfer.vm_import.guest.notes import first_notes
from girginosvm.features.transfer.vm_import.handlers import CONNECT, sign_in
from girginosvm.features.transfer.vm_import.interfaces import map_port_groups
from girginosvm.features.transfer.vm_import.kept_credentials import import_credentials
from girginosvm.features.transfer.vm_import.kept_settings import choose_kept
from girginosvm.features.transfer.vm_import.plan import choose_pools
from girginosvm.features.transfer.vm_import.preview import preview_import
from girginosvm.features.transfer.vm_import.reports import CreateImport
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_KNOWN: Final = """SELECT task ->> '$.origin.url' AS url, vm.id, vm.name, task ->> 'state' AS state FROM (
  SELECT id, task FROM ended_import UNION ALL SELECT vm, task FROM vm_task WHERE kind = 'vm.import') i
  CROSS JOIN vm ON vm.id = i.id WHERE doomed = '' ORDER BY vm.created_index, vm.id"""


class _Known(Record, frozen=True, kw_only=True):
    url: str
    id: str
    name: str
    state: str


class _Plan(NamedTuple):
    """A VM as the answer shows it, and the entry that begins its import if that is possible."""

    shown: HostVm
    command: CreateImport | None = None


class _Scan:
    """Reads the chosen VMs of a host, except those that have an import."""

    def __init__(self, context: NodeContext, request: HostFields, actor: Actor) -> None:
        access.authorize(actor, CONNECT)
        if not request.project.isprintable():
            raise invalid_field(
                "project",
                phrase("the name of a project must not contain a line break, a tab or another control character"),
            )
        self._context, self._request = context, request
        self._networks = parse_map("networks", request.networks, None)
        self._pools = parse_map("pools", request.pools, None)
        self.origin, self.remote = sign_in(context, request, parse_host(request.source), request.host_key)
        self.host = host_of(self.origin.url)
        self._read: list[DescribedVm] = []
        context.log.info("import.source", source=self.host, by=actor.name)

    async def run(self) -> list[_Plan]:
        """Return a plan for each chosen VM."""
        context = self._context
        async with context.workers.listing_slots:
            listed = await context.workers.run(ListRemote(self.remote))
            chosen = select(listed, self._request)
            known = {row.url: row for row in await context.read(lambda reader: reader.load(_Known, _KNOWN))}
            paths = tuple(vm.listed.path for vm in chosen if vm.listed.path and self._url(vm) not in known)
            described = await context.workers.run(DescribeSeveral(self.remote, paths))
            found = dict(zip(paths, described, strict=True))
            self._read = [each.vm for each in described if each.vm]
            # Later, users repeat the maps of earlier VMs, which may be gone. Then ``answer`` only names such pairs.
            is_first = all(host_of(url) != self.host for url in known)
            if is_first and any(each.vm for each in described) and self._unknown_in_maps(described):
                rest = tuple(vm.path for vm in listed[:MAX_VMS] if vm.path not in found)
                others = await context.workers.run(DescribeSeveral(self.remote, rest))
                if error := self._unknown_in_maps((*described, *others)):
                    raise error
        return [
            await context.read(partial(self._plan, vm, known.get(self._url(vm)), found.get(vm.listed.path)))
            for vm in chosen
        ]

    def answer(self, items: list[HostVm]) -> HostVms:
        """Return the answer, which names each pair of the maps that none of the VMs that were read has used."""
        remarks = (
            *_unused_pairs("--map-network", self._request.networks, _networks_of(self._read)),
            *_unused_pairs("--map-pool", self._request.pools, _storages_of(self._read)),
        )
        return HostVms(self.host, items, as_remarks(remarks))

    def _url(self, vm: ChosenVm) -> str:
        return str(replace(self.remote.address, path=vm.listed.path))

    def _unknown_in_maps(self, found: Collection[Description]) -> Invalid | None:
        """Return the error for a name that no VM has, unless a damaged one may have it."""
        vms = [each.vm for each in found if each.vm]
        try:
            if all(each.problem.code == "import-unsupported" for each in found if each.problem):
                parse_map("networks", self._request.networks, _networks_of(vms))
                parse_map("pools", self._request.pools, _storages_of(vms))
        except Invalid as error:
            return error
        return None

    def _plan(self, vm: ChosenVm, known: _Known | None, found: Description | None, reader: Reader) -> _Plan:
        shown = HostVm(
            id=vm.listed.id, source=self._url(vm), source_name=vm.listed.name, name=vm.name, state="unreadable"
        )
        if known:
            state = "imported" if known.state == "done" else "importing"
            return _Plan(replace(shown, state=state, name=known.name, vm=known.id))
        if found is None:
            said = phrase("the host has no VM {name}, or cannot read it", name=vm.listed.id)
            return _Plan(replace(shown, problem=ErrorInfo("import-source-missing", said.text, said)))
        try:
            return (
                self._preview(reader, shown, vm, found.vm) if found.vm else _Plan(replace(shown, problem=found.problem))
            )
        except Problem as problem:
            return _Plan(_refused(shown, problem))

    def _preview(self, reader: Reader, shown: HostVm, vm: ChosenVm, source: DescribedVm) -> _Plan:
        request, origin = self._request, replace(self.origin, url=shown.source)
        kept, losses = choose_kept(source, can_keep=True, level=reader.level)
        of_guest = first_notes(reader, source, "auto", keeps_names=request.keep_interface_names)
        source = replace(source, kept=kept, remarks=(*source.remarks, *losses, *of_guest))
        networks = _pairs_for(_networks_of([source]), self._networks)
        source, networks = map_port_groups(reader, source, networks, request.network)
        choices = ImportChoices(
            name=vm.name,
            project=request.project,
            node=request.node,
            pool=request.pool,
            network=request.network,
            networks=networks,
            addresses=vm.addresses,
        )
        pool_map = _pairs_for(source.disk_storages, self._pools)
        safety = Safety(vm.firewall, request.protect)
        preview = preview_import(reader, source, choices, origin, pool_map, safety=safety, is_alone=False)
        if preview.refused:
            return _Plan(replace(shown, state="refused", problem=preview.refused, preview=preview))
        pools = choose_pools(reader, source, pool_map, request.pool)
        command = CreateImport(choices=choices, origin=origin, source=source.for_log(), kept=kept, pools=pools)
        command = replace(command, firewall=vm.firewall, protect=request.protect)
        command = replace(command, keep_interface_names=request.keep_interface_names, nic_places=source.nic_places)
        return _Plan(replace(shown, state="ready", preview=preview), command)


def _networks_of(vms: Sequence[DescribedVm]) -> list[str]:
    return [name for vm in vms for name in (*(nic.network for nic in vm.nics), *filter(None, vm.whole_networks))]


def _storages_of(vms: Sequence[DescribedVm]) -> list[str]:
    return [name for vm in vms for name in vm.disk_storages]


def _unused_pairs(option: str, pairs: Sequence[str], names: Sequence[str]) -> Iterator[Message]:
    known, shown = {name.casefold() for name in names}, ", ".join(sorted(set(filter(None, names)))) or "-"
    for pair in dict.fromkeys(pairs):
        if (old := pair.rpartition("=")[0].strip().casefold()) in known:
            continue
        remark = phrase(
            "{option} {pair} has no effect; the chosen VMs that can be read and have no import yet use: {names}",
            option=option,
            pair=pair,
            names=shown,
        )
        advice = phrase("give {option} once for each pair", option=option)
        yield clauses((remark, advice)) if "=" in old else remark


def _pairs_for(names: Sequence[str], mapped: dict[str, str]) -> tuple[str, ...]:
    return tuple(f"{old}={new}" for old, new in mapped.items() if any(name.casefold() == old for name in names))


def _refused(shown: HostVm, problem: Problem) -> HostVm:
    return replace(shown, state="refused", problem=ErrorInfo(problem.code, problem.detail, problem.detail_message))


async def _scan(context: NodeContext, request: ScanImportHost, actor: Actor) -> HostVms:
    scan = _Scan(context, request, actor)
    return scan.answer([plan.shown for plan in await scan.run()])


def _takes_free_address(plan: _Plan) -> bool:
    return (
        any(nic.network and not nic.addresses for nic in plan.shown.preview.interfaces) if plan.shown.preview else False
    )


async def _start(context: NodeContext, request: StartHostImport, actor: Actor) -> HostVms:
    """VMs with known addresses come first, so that no other one gets these as free ones."""
    if not (request.vms or request.all):
        raise invalid_field("vms", phrase("choose VMs with --vm, or give --all"))
    scan = _Scan(context, request, actor)
    plans = await scan.run()
    items = [plan.shown for plan in plans]
    for position, (shown, command) in sorted(enumerate(plans), key=lambda each: _takes_free_address(each[1])):
        if command is None:
            continue
        import_credentials(context).keep(scan.origin.ticket, scan.remote)
        try:
            started = await propose_part_as_user(
                replace(command, wave_size=request.parallel, bandwidth_mib_s=request.bandwidth_mib_s)
            )
            items[position] = replace(shown, state="importing", vm=started["vm"])
        except NoQuorum, OutcomeUnknown:
            raise
        except Problem as problem:
            items[position] = _refused(shown, problem)
    return scan.answer(items)


async def _continue(context: NodeContext, command: commands.NextPasses, actor: Actor) -> commands.ContinueHostImport:
    """New credentials are tried first, since they replace those of all imports from the host."""
    access.authorize(actor, CONNECT)
    host, found = await context.read(lambda reader: commands.imports_from(reader, command.source))
    entry = commands.ContinueHostImport(source=host, vms=command.vms, bandwidth_mib_s=command.bandwidth_mib_s)
    known_key = [*found.values()][-1].origin.host_key
    if command.password or command.private_key or command.host_key not in ("", known_key):
        origin, remote = sign_in(context, command, parse_host(host), command.host_key or known_key)
        async with context.workers.listing_slots:
            await context.workers.run(ListRemote(remote))
        import_credentials(context).keep(origin.ticket, remote)
        entry = replace(entry, origin=origin)
    if isinstance(command, commands.ResumeHostImport):
        return replace(entry, kind="refresh" if command.refresh else "resume")
    return replace(entry, kind="finish")


HANDLERS: Final[dict[type, Any]] = {
    ScanImportHost: _scan,
    StartHostImport: _start,
    commands.FinishHostImport: _continue,
    commands.ResumeHostImport: _continue,
}
