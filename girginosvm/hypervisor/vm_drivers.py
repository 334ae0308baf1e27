"""The interfaces of the drivers that work on a single VM. The rules of ``drivers.py`` apply."""

from __future__ import annotations

from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Protocol

from girginosvm.core.backup.exports import Export, ExportSpec, ObservedExport
from girginosvm.core.guests.programs import EndedProgram
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.core.host.host_types import DiskSpec, DomainSpec, VolumeSpec
from girginosvm.core.host.probe_types import GuestActivity, IsolatedNic, NicAnswers, ProbedInterface
from girginosvm.core.host.vm_types import Consistency, Counters, Definition, SnapshotFiles, SnapshotSpec


class Consoles(Protocol):
    """Serial ports and screens."""

    async def open(self, vm: str, kind: ConsoleKind) -> Channel:
        """Connect to a running VM. A serial port accepts one connection. Raises HostError ``domain-off`` or
        ``console-missing``."""
        ...


class Devices(Protocol):
    """Changes the devices of VMs. Their definition for the next start is left to ``Domains``."""

    async def update(self, spec: DomainSpec) -> None:
        """Give a running VM the disks, interfaces, limits and ISO image of ``spec``. What cannot be added while it runs
        is left out, as is a SATA disk. Raises HostError ``device-in-use`` if the guest does not release a device, or
        would lose a SATA disk."""
        ...

    async def grow_disk(self, vm: str, disk: DiskSpec, size_bytes: int) -> None:
        """Enlarge a file or a logical volume, also while the VM runs, or tell the guest that a replicated disk has
        grown. No disk is made smaller."""
        ...

    async def grow_guest(self, spec: DomainSpec) -> None:
        """Give a running VM the vCPUs and the memory of ``spec``, each only if its headroom allows that."""
        ...

    async def read_definition(self, vm: str) -> Definition:
        """Return what a domain has at its next start. Raises HostError ``domain-missing``."""
        ...

    async def avoid_cpus(self, vm: str, cpus: frozenset[int]) -> None:
        """Let a running VM use all processors of the host except ``cpus``, until it stops."""
        ...


class Snapshots(Protocol):
    """States of a VM to which it can return."""

    async def create(self, spec: SnapshotSpec, capture: Callable[[], Awaitable[None]] | None = None) -> Consistency:
        """Capture all disks at one moment. Replaces what an interrupted call has left.

        ``capture`` copies further disks. It runs at that moment, for which the guest is paused."""
        ...

    async def resume_guest(self, vm: str) -> None:
        """Let a guest continue that an interrupted ``create`` has left frozen or paused."""
        ...

    async def revert(self, spec: SnapshotSpec) -> None:
        """Power the VM off, and return its disks to the snapshot. With memory, it is paused in that state then."""
        ...

    async def save_memory(self, vm: str, path: str) -> None:
        """Write the memory of a guest to a file, and end the guest. After an error the guest continues.

        Raises HostError ``domain-off`` if the VM is off, unless an earlier call has saved it to that file."""
        ...

    async def load_memory(self, spec: SnapshotSpec) -> None:
        """Give a stopped VM the paused guest that ``save_memory`` has saved, and then delete the file.

        ``Domains.start`` lets that guest continue. Without the file, the VM stays off. An error keeps the file."""
        ...

    async def delete(self, spec: SnapshotSpec) -> None:
        """Free its space, if it exists, also while the VM runs."""
        ...

    async def export(self, snapshot: str, source: DiskSpec, target: DiskSpec, volume: VolumeSpec | None = None) -> None:
        """Copy a disk over an existing one: as it is in a snapshot, or without one that of a stopped VM.

        ``volume`` is read in place of the disk, as in ``SnapshotSpec.volumes``."""
        ...

    async def send(
        self, files: SnapshotFiles, reader: StreamReader, writer: StreamWriter, on_progress: Callable[[int], None]
    ) -> None:
        """Copy all snapshots of a running VM to a host that calls ``receive``, and return when they are complete there.
        ``on_progress`` gets the percentage. Raises HostError with that host's reason, or OSError."""
        ...

    async def receive(self, files: SnapshotFiles, reader: StreamReader, writer: StreamWriter) -> None:
        """Put the snapshots into disks that no VM uses yet, which are empty otherwise. The sender gets any error."""
        ...


class DiskExports(Protocol):
    """Offers the disks of VMs to workers, for backups. A VM has at most one export.

    While it lasts, the VM cannot migrate, and its disks cannot be copied, enlarged or given a snapshot. Starting or
    stopping the VM is possible, and interrupts the export.
    """

    async def begin(self, spec: ExportSpec) -> Export:
        """Export all disks as they are at this moment, whether the VM runs, is paused or is off. A guest is frozen for
        that moment if its agent answers. This first finishes an earlier export of the VM as failed.

        Raises HostError, with ``disk-export-failed`` for a disk that cannot be opened. After an error or a cancellation
        ``observe`` may list the export."""
        ...

    async def scratch_bytes(self, vm: str) -> int:
        """Return the space that the scratch files use. When their pool is full, the writes of the guest fail. Raises
        HostError ``disk-export-failed`` if the export was interrupted."""
        ...

    async def finish(self, vm: str, *, succeeded: bool) -> bool:
        """End the export, if there is one. Returns whether it was intact until now: only then is what a worker has read
        a backup, and may be recorded.

        If it was intact and has ``succeeded``, the host keeps tracking the changes since this backup, and otherwise
        those since the previous one. If that is not the next ``previous_backup``, the next backup reads everything.
        With ``keeps_changes`` the tracking of qcow2 files outlasts a shutdown, the next start and a live migration.
        That of ``snapshot_disks`` lasts until ``trim_snapshots`` ends it."""
        ...

    async def trim_snapshots(self, pool: str, wanted: Mapping[str, frozenset[str]]) -> bool:
        """Delete the snapshots that exports have made in a pool, except the newest for each wanted destination.

        ``wanted`` has those for each disk of this node there, by its path. A pool that is too full keeps none. Returns
        whether any stay or can still appear; the caller then repeats this, since they grow. Raises HostError."""
        ...

    async def observe(self) -> tuple[ObservedExport, ...]:
        """Return the exports that were not finished, ordered by VM, also interrupted ones and those of a process that
        was killed. Guests that such a process has left frozen are thawed in the background."""
        ...


class FirmwareStates(Protocol):
    """The UEFI variables and the TPM of defined VMs. Variables are given in a form that fits every firmware build.

    The methods raise HostError ``uefi-variables-unusable`` if a file cannot be read or written."""

    async def read_variables(self, vm: str, *, generation: int) -> bytes | None:
        """Return the variables, also while the VM runs; None if it has no UEFI, or its firmware has written none on
        this host. Raises PreconditionFailed when another generation is defined."""
        ...

    async def restore_variables(self, vm: str, variables: bytes) -> None:
        """Give a stopped VM with UEFI these variables, unless it has its own."""
        ...

    async def set_boot_entry(self, vm: str, loader: str) -> None:
        """Give a stopped VM with UEFI new variables, with which it boots a file such as ``EFI/debian/shimx64.efi``."""
        ...

    async def set_variables_aside(self, vm: str, directory: Path, *, generation: int) -> None:
        """Move the file of the variables into ``directory``, if the VM is stopped and has at most this generation."""
        ...

    async def read_tpm(self, vm: str, *, generation: int | None = None) -> bytes:
        """Return the state of the TPM, also while the VM runs; empty if there is none. Only a ``generation`` needs
        libvirt: it raises PreconditionFailed when another one is defined."""
        ...

    async def restore_tpm(self, vm: str, state: bytes) -> None:
        """Give a stopped VM this state of its TPM, unless it has its own."""
        ...

    async def set_tpm_aside(self, vm: str, directory: Path, *, generation: int) -> None:
        """Move the state of the TPM into ``directory``, unless the VM runs or is defined with a later generation."""
        ...

    async def copy(self, vm: str, clone: str) -> None:
        """Give a stopped VM the variables and the TPM of another one, which may be running."""
        ...

    async def read_files(self, vm: str) -> dict[str, bytes]:
        """Return the variables and the TPM by the names that they have in a backup, also while the VM runs. What the
        VM does not have is left out."""
        ...

    async def write_files(self, vm: str, files: Mapping[str, bytes]) -> None:
        """Give a stopped VM these variables and this TPM in place of its own. What is left out is deleted, so that the
        VM gets a new one at its start."""
        ...


class GuestAgents(Protocol):
    """Changes inside running guests. They raise HostError ``guest-agent-failed``."""

    async def add_ssh_keys(self, vm: str, user: str, keys: tuple[str, ...]) -> None:
        """Append the keys that the user's authorized_keys lacks."""
        ...

    async def set_password(self, vm: str, user: str, password: str) -> None:
        """Replace the password of a user."""
        ...

    async def start_program(self, vm: str, command: tuple[str, ...], stdin: bytes, *, has_shell: bool) -> int:
        """Start a program, and return its process ID. Each call starts the program again.

        With ``has_shell``, the guest's shell cuts off long output, and a missing program ends with the code 127.
        Raises HostError ``guest-exec-disabled`` if the guest's settings forbid commands.
        """
        ...

    async def program_result(self, vm: str, pid: int) -> EndedProgram | None:
        """Return None while a program runs, and then its result. The guest agent gives the result only once."""
        ...


class GuestProbes(Protocol):
    """Finds out whether guests work. A HostError says nothing about the guest: it could not be examined."""

    async def exchange(self, interfaces: tuple[ProbedInterface, ...]) -> frozenset[str]:
        """Return the VMs that have answered at their TCP port since the last call, and probe these interfaces again."""
        ...

    async def open_ports(self, interfaces: tuple[ProbedInterface, ...]) -> frozenset[ProbedInterface]:
        """Return the interfaces whose TCP port has accepted a connection since the last call, and probe them again.

        For ``exchange`` a refusal is an answer, too. The two do not affect each other.
        """
        ...

    async def probe_isolated(self, vm: str, nics: tuple[IsolatedNic, ...]) -> dict[str, NicAnswers]:
        """Return what a guest has answered so far on its isolated interfaces, by MAC address, and probe it again.

        An interface that cannot be reached is left out. A call without interfaces ends the probes of the VM.
        """
        ...

    async def ask_agent(self, vm: str) -> bool:
        """Return whether the guest agent answers within a short time."""
        ...

    async def activity(self, vm: str) -> GuestActivity:
        """Return the counters of a running guest."""
        ...

    async def screenshot(self, vm: str) -> bytes:
        """Return the screen of a guest as PNG."""
        ...


class Overlays(Protocol):
    """qcow2 files that get what they lack from a source, which is the address of an NBD export."""

    async def attach(self, vm: str, path: str, source: str) -> None:
        """Base a disk on its source, which need not answer now. Each process does this before it starts the VM."""
        ...

    async def pull(self, vm: str, path: str, on_progress: Callable[[float], None]) -> None:
        """Return when an attached disk stands alone, durably. The VM may start and stop meanwhile, and is resumed if a
        read has paused it. ``on_progress`` gets the part of the disk that was passed, from 0 to 1. Raises HostError if
        the source fails or the pool is full; the next call continues."""
        ...

    def forget(self, vm: str) -> None:
        """Undo what ``attach`` has done in this process. The disks stay as they are."""
        ...


class Usage(Protocol):
    """The load of this host and of its VMs."""

    async def read(self) -> dict[str, Counters]:
        """Return the counters of each running VM by its id, and those of the host under the empty text."""
        ...
