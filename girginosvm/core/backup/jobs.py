"""Jobs: work that takes long or needs other programs, and therefore runs in a worker process (ADR 0042).

A job is a struct that names its function and the type of its result::

    class CopyDisk(Job[CopiedDisk], frozen=True):
        function = "disks.copy_disk"  # in daemon/worker/jobs/disks.py
        path: str

    def copy_disk(job: CopyDisk, progress: ReportProgress) -> CopiedDisk: ...

The function of a job that serves something, such as a mount, is a generator. It yields its result when it is ready,
and then blocks until it is cancelled.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, ClassVar, Final, NamedTuple, Protocol, get_args, get_origin

import msgspec

from girginosvm.core.backup.contacts import Contact, destinations_in
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.backup.transfer_rate import Transfer, TransferMeter
from girginosvm.core.clock import Clock
from girginosvm.core.errors import Problem

# Takes the bytes that are done, and the bytes of the whole job. Any thread may call it, as often as it likes.
ReportProgress = Callable[[int, int], None]

# Turns the failure of a job into a contact, for a destination that has not noted a fault itself.
BlameFn = Callable[[DestinationSpec, Problem], Contact]

MAX_LONG_JOBS: Final = 2
# A destination that hangs or breaks away can cause these errors, but so can the node.
_UNCLEAR_ERRORS: Final = ("destination-failed", "worker-", "program-")


class Job[R](msgspec.Struct, frozen=True):
    """The input of a function that runs in a worker. It may contain secrets, and is never logged or stored."""

    # ``<module>.<function>`` below ``girginosvm.daemon.worker.jobs``.
    function: ClassVar[str]
    # False if a guest or a person waits for each read, so that the worker keeps the normal priority.
    has_low_priority: ClassVar[bool] = True

    def __repr__(self) -> str:
        return f"{type(self).__name__}(...)"


def result_type(job: Job[Any]) -> Any:
    """Return the type that the job's class gives to ``Job[...]``."""
    bases = (base for kind in type(job).__mro__ for base in vars(kind).get("__orig_bases__", ()))
    return next((get_args(base)[0] for base in bases if get_origin(base) is Job), Any)


class TryWorker(Job[None], frozen=True):
    """The job of a host's self-test. It opens the directory ``pool``, and runs a program without rights."""

    function = "selftest.try_worker"
    has_low_priority = False
    pool: str


class JobCancelled(BaseException):
    """Raised in the main thread of a cancelled job, and by its ``ReportProgress`` in any thread."""


class Served[R](NamedTuple):
    """A job that serves something. ``ready``: what it has yielded. ``wait`` returns or raises when it ends early."""

    ready: R
    wait: Callable[[], Awaitable[object]]


class ContactListener(Protocol):
    """Keeps the state of destinations. It hears of each job that names one."""

    async def record(self, spec: DestinationSpec, contact: Contact) -> None:
        """Take what a job has learned. The job's result waits for this, so it must end soon and raise nothing."""
        ...

    def doubt(self, spec: DestinationSpec) -> None:
        """Take note that a job has broken off, for which its destination may be the reason."""
        ...


class Workers:
    """Runs the jobs of one node. Subclasses say where."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        import asyncio  # a worker imports this module too, and starts sooner without it

        self._slots = asyncio.Semaphore(MAX_LONG_JOBS)
        # Restores have places of their own: a user waits for them, and backups may keep theirs for hours.
        self.restore_slots = asyncio.Semaphore(MAX_LONG_JOBS)
        self.import_slots = asyncio.Semaphore(MAX_LONG_JOBS)
        # Two jobs must not unpack the same upload at once.
        self.unpacking_slot = asyncio.Lock()
        # Every viewer may request a listing of a destination, and each one is a process.
        self.listing_slots = asyncio.Semaphore(MAX_LONG_JOBS)
        self._meters: dict[str, TransferMeter] = {}
        self.contact_listener: ContactListener | None = None
        self._fault_counts: Counter[str] = Counter()  # by the ID of a destination

    async def run[R](self, job: Job[R], *, operation: str | None = None, on_failure: BlameFn | None = None) -> R:
        """Run the job and return its result, or raise its problem. ``operation`` is the id that shows its progress.

        Cancelling the task ends the worker and all its programs, and waits for that.
        """
        async with self.serve(job, operation=operation, on_failure=on_failure) as served:
            return served.ready

    @contextlib.asynccontextmanager
    async def serve[R](
        self, job: Job[R], *, operation: str | None = None, on_failure: BlameFn | None = None
    ) -> AsyncIterator[Served[R]]:
        """Start the job, enter the block when it is ready, and end it when the block is left."""
        with self.measure(operation) as meter:
            async with self._telling_contacts(job, meter, on_failure), self._start(job, meter) as served:
                yield served

    @contextlib.asynccontextmanager
    async def _telling_contacts(
        self, job: Job[Any], meter: TransferMeter, on_failure: BlameFn | None
    ) -> AsyncIterator[None]:
        """Tell the listener what the job in the block has learned about its destinations, however it ends."""
        listener = self.contact_listener
        specs = {spec.name: spec for spec in destinations_in(job) if spec.id} if listener else {}
        if listener is None or not specs:
            yield
            return
        failure, faults_before = None, self._fault_counts.copy()
        try:
            yield
        except Problem as problem:
            failure = problem
        except BaseException:  # a cancellation must not wait for a report
            for spec in specs.values():
                listener.doubt(spec)
            raise
        is_explained = failure is None or any(contact.fault for contact in meter.contacts.values())
        for name, spec in specs.items():
            contact = (
                on_failure(spec, failure) if failure and not is_explained and on_failure else meter.contacts.get(name)
            )
            if contact and contact.fault:
                self._fault_counts[spec.id] += 1
                await listener.record(spec, contact)
            elif failure and not is_explained and failure.code.startswith(_UNCLEAR_ERRORS):
                listener.doubt(spec)
            elif contact and self._fault_counts[spec.id] == faults_before[spec.id]:  # else the answer may be older
                await listener.record(spec, contact)
        if failure:
            raise failure

    @contextlib.contextmanager
    def measure(self, operation: str | None) -> Iterator[TransferMeter]:
        """Let an operation show the progress that is recorded during the block."""
        meter = TransferMeter(self._clock)
        if operation:
            self._meters[operation] = meter
        try:
            yield meter
        finally:
            if operation and self._meters.get(operation) is meter:
                del self._meters[operation]

    def slot(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a block that at most ``MAX_LONG_JOBS`` tasks are in. The others wait in the order of their arrival."""
        return self._slots

    def has_free_slot(self) -> bool:
        """Return whether ``slot`` would be entered without waiting."""
        return not self._slots.locked()

    def transfer_of(self, operation: str) -> Transfer | None:
        """Return the progress of the operation's job; None if it has none on this node, or has reported nothing."""
        meter = self._meters.get(operation)
        return meter.read() if meter else None

    def _start[R](self, job: Job[R], meter: TransferMeter) -> contextlib.AbstractAsyncContextManager[Served[R]]:
        raise NotImplementedError(f"this context has no workers for {type(job).__name__}")
