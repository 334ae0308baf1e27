"""The actions on imports, and the host that they read. Walks draw them only on request."""

import asyncio
import contextlib

from msgspec.structs import replace

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.remote_jobs import (
    CopyRemote,
    DescribeRemote,
    DescribeSeveral,
    Description,
    ListedVm,
    ListRemote,
)
from girginosvm.core.converter.settings import DescribedVm, KeptSettings
from girginosvm.core.converter.source import CopyResult, SourceDisk, SourceNic
from girginosvm.core.errors import Conflict, HostError, Unavailable
from girginosvm.features.transfer.host_import.commands import FinishHostImport, ResumeHostImport
from girginosvm.features.transfer.host_import.handlers import HANDLERS as OF_HOST
from girginosvm.features.transfer.vm_import.commands import FinishImport, ResumeImport, StartImport
from girginosvm.features.transfer.vm_import.handlers import HANDLERS
from girginosvm.features.transfer.vm_import.requests import RelayImportCredentials
from tests.simulation.walk.choices import NoChoice

PASSWORD = "planted password of the source"
SOURCE = {"source": "proxmox://pve1.invalid/100", "password": PASSWORD, "host_key": "SHA256:" + "a" * 43}
HOST = "proxmox://pve1.invalid"
_MAX_VMS = 7
_DISKS = ("scsi0", "scsi1")


class SourceHost:
    """Stands in for the jobs that use SSH. While there is a ``fault``, each pass ends with that code."""

    def __init__(self):
        self.markers, self.is_running, self.fault = ["source/0", "source/1"], False, ""
        self.kept = KeptSettings()
        # What single VMs have in place of the above, by their IDs.
        self.vms, self.faults = {}, {}
        self.copying, self.most_at_once, self.pass_s = [], 0, 4

    def chosen_markers(self, fields):
        choice = DiskChoice(order=fields.get("disk_order", ()), skipped=fields.get("skipped_disks", ()))
        return [self.markers[position] for position in choice.positions(_DISKS)]

    def serve(self, workers):
        workers.answers |= {DescribeRemote: self._describe, CopyRemote: self._copy}
        workers.answers |= {ListRemote: self._list, DescribeSeveral: self._describe_several}
        return workers

    async def _list(self, job, progress):
        _sign_in(job)
        return tuple(ListedVm(path, f"VM {path}", path) for path in self.vms)

    async def _describe_several(self, job, progress):
        usual = await self._describe(DescribeRemote(job.source), progress)
        return tuple(Description(replace(usual, **self.vms[path])) for path in job.paths)

    async def _describe(self, job, progress):
        positions = job.disks.positions(_DISKS)
        disks = tuple(SourceDisk(name=_DISKS[n], path=f"/{n}", format="raw", size_bytes=2**30) for n in positions)
        nics = (SourceNic(network="vmbr0"),)
        return DescribedVm(
            platform="proxmox",
            name="old",
            is_running=self.is_running,
            disks=disks,
            nics=nics,
            kept=self.kept,
            disk_names=_DISKS,
            disk_storages=tuple(("ssd", "hdd")[n] for n in positions),
        )

    async def _copy(self, job, progress):
        _sign_in(job)
        path = job.source.address.path
        is_running = self.vms.get(path, {}).get("is_running", self.is_running)
        if is_running and job.expected.platform == "esxi" and not job.is_last:
            return CopyResult(0, was_locked=True)
        if job.is_last and is_running:
            raise Conflict("import-source-running", "the source runs")
        for target, position in zip(job.targets, job.disks.positions(_DISKS), strict=True):
            _write(target.path, self.markers[position])
        self.copying.append(path)
        self.most_at_once = max(self.most_at_once, len(self.copying))
        try:
            await asyncio.sleep(self.pass_s)
        finally:
            self.copying.remove(path)
        if fault := self.faults.get(path, self.fault):
            raise HostError(fault, "the source has a fault")
        return CopyResult(1)


def _sign_in(job):
    if job.source.password != PASSWORD:
        raise Conflict("ssh-denied", "the host refused the password")


def _write(path, marker):
    with open(path, "r+b") as file:
        file.write(marker.encode())


def _context_of(nodes):
    for node in nodes:
        if node.context:
            return node.context
    raise Unavailable("node-unreachable", "no agent answers")


def preflight_checks(cluster):
    """The witness takes no imports, so the first node with an agent gets them."""

    def check(command, actor):
        return (HANDLERS | OF_HOST)[type(command)](_context_of(cluster.nodes), command, actor)

    return dict.fromkeys((StartImport, FinishImport, ResumeImport, FinishHostImport, ResumeHostImport), check)


@contextlib.asynccontextmanager
async def relay_credentials(cluster, node, request):
    context = _context_of(each for each in cluster.nodes if each.id == node)
    relayed = RelayImportCredentials(name=request.path.split("/")[3], ticket=request.path.partition("=")[2])
    yield (await HANDLERS[RelayImportCredentials](context, relayed, request.actor)).chunks


async def give_credentials_again(run):
    """An administrator resumes the imports that a restart or a fault of the host has paused."""
    for each in run.cluster.list("ListImports", filter="state=paused"):
        await run.do("ResumeImport", name=each.id, password=PASSWORD)


def _start(c):
    if len(c.cluster.vms()) >= _MAX_VMS:
        raise NoChoice
    return SOURCE | {"name": c.name("vm"), "pool": c.pool(), "network": c.network()} | c.one({}, {"node": c.node()})


def _in_progress(c):
    return {"name": c.item("ListImports", lambda each: each.state == "copying").id}


def _of_host(c):
    _in_progress(c)
    return {"source": HOST}


IMPORT_COMMANDS = {
    "StartImport": (120, _start),
    **dict.fromkeys(("FinishImport", "ResumeImport", "CancelImport"), (150, _in_progress)),
    "TryImport": (30, _in_progress),
    **dict.fromkeys(("FinishHostImport", "ResumeHostImport", "CancelHostImport"), (30, _of_host)),
}
IMPORT_REPORTS = {"CreateImport", "ContinueImport", "ContinueHostImport", "ReportImport"}
