"""The actions on imports, and the host that they read. Walks draw them only on request."""

import asyncio
import contextlib

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.remote_jobs import CopyRemote, DescribeRemote
from girginosvm.core.converter.settings import DescribedVm, KeptSettings
from girginosvm.core.converter.source import CopyResult, SourceDisk, SourceNic
from girginosvm.core.errors import Conflict, HostError, Unavailable
from girginosvm.features.transfer.vm_import.commands import FinishImport, ResumeImport, StartImport
from girginosvm.features.transfer.vm_import.handlers import HANDLERS
from girginosvm.features.transfer.vm_import.requests import RelayImportCredentials
from tests.simulation.walk.choices import NoChoice

PASSWORD = "planted password of the source"
SOURCE = {"source": "proxmox://pve1.invalid/100", "password": PASSWORD, "host_key": "SHA256:" + "a" * 43}
_MAX_VMS = 7
_DISKS = ("scsi0", "scsi1")


class SourceHost:
    """Stands in for the jobs that use SSH. While there is a ``fault``, each pass ends with that code."""

    def __init__(self):
        self.markers, self.is_running, self.fault = ["source/0", "source/1"], False, ""
        self.kept = KeptSettings()

    def chosen_markers(self, fields):
        choice = DiskChoice(order=fields.get("disk_order", ()), skipped=fields.get("skipped_disks", ()))
        return [self.markers[position] for position in choice.positions(_DISKS)]

    def serve(self, workers):
        workers.answers |= {DescribeRemote: self._describe, CopyRemote: self._copy}
        return workers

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
        )

    async def _copy(self, job, progress):
        if job.source.password != PASSWORD:
            raise Conflict("ssh-denied", "the host refused the password")
        if job.is_last and self.is_running:
            raise Conflict("import-source-running", "the source runs")
        for target, position in zip(job.targets, job.disks.positions(_DISKS), strict=True):
            _write(target.path, self.markers[position])
        await asyncio.sleep(4)
        if self.fault:
            raise HostError(self.fault, "the source has a fault")
        return CopyResult(1)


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
        return HANDLERS[type(command)](_context_of(cluster.nodes), command, actor)

    return dict.fromkeys((StartImport, FinishImport, ResumeImport), check)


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


IMPORT_COMMANDS = {
    "StartImport": (120, _start),
    **dict.fromkeys(("FinishImport", "ResumeImport", "CancelImport"), (150, _in_progress)),
}
IMPORT_REPORTS = {"CreateImport", "ContinueImport", "ReportImport"}
