"""Reports what the jobs of this node have learned about destinations, and tries a failing destination again."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.backup.contacts import Contact
from girginosvm.core.backup.destination_jobs import TryDestination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.errors import HostError, NotFound, Problem
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import shorten
from girginosvm.features.backup.destination import records, service
from girginosvm.features.backup.destination.reports import MAX_PROBLEM_LENGTH, ReportContact
from girginosvm.features.backup.destination.state import NodeContact, contacts_of, state_of
from girginosvm.features.cluster.chore.working_node import absent_nodes
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# A contact that changes nothing is reported only this often.
REFRESH_MS: Final = 3_600_000
# A full destination still takes a lock or a test file. It has room again when it has taken this much.
ROOM_BYTES: Final = 32 * MIB
FIRST_RETRY_S: Final = 30
MAX_RETRY_S: Final = 300
_TRY_TIMEOUT_S: Final = 60
_ROOM_TIMEOUT_S: Final = 600
_REPORT_TIMEOUT_S: Final = 2
_NAME: Final = "destination_contacts"
_NODES: Final = "SELECT id FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY id"


class ContactRecorder:
    """See ``ContactListener``. ``doubted`` has the IDs of the destinations that this node should try soon."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self.doubted: set[str] = set()

    def doubt(self, spec: DestinationSpec) -> None:
        """See ``ContactListener``."""
        self.doubted.add(spec.id)
        self._context.trigger(_NAME)

    async def record(self, spec: DestinationSpec, contact: Contact) -> None:
        """See ``ContactListener``. A report that fails is not repeated: a new attempt knows better by then."""
        try:
            async with asyncio.timeout(_REPORT_TIMEOUT_S):
                if report := await self._context.read(partial(self._news, spec, contact)):
                    await self._context.propose(report)
        except Problem, TimeoutError:
            self.doubt(spec)

    def _news(self, spec: DestinationSpec, contact: Contact, reader: Reader) -> ReportContact | None:
        context, row = self._context, records.find_destination(reader, spec.id)
        if row is None or not reader.has_table("destination_contact"):
            return None
        stored = service.to_spec(row, context.decrypt)
        if _access(stored) != _access(spec):  # new settings are on trial, or the job began before they were stored
            return None
        contacts = contacts_of(reader, row.id)
        own = next((each for each in contacts if each.node == context.node), None)
        if own and not contact.fault and spec.may_write and contact.written_bytes < _needed_bytes(own):
            return None
        if own and own.state == (contact.fault or "ok"):
            is_fresh = context.log_clock.now_ms(reader.log_time_ms) < own.tried_ms + REFRESH_MS
            if is_fresh and (row.is_on_own_disk or contact.fault or not _has_later_failure(contacts, own)):
                return None
        problem = contact.problem and shorten(contact.problem, MAX_PROBLEM_LENGTH)
        return ReportContact(id=row.id, node=context.node, revision=row.revision, fault=contact.fault, problem=problem)


def _access(spec: DestinationSpec) -> object:
    return msgspec.structs.replace(spec.settings, has_marker=False), spec.secrets


def _needed_bytes(contact: NodeContact) -> int:
    """Return how much a job must have written to show that a fault has ended."""
    return {"full": ROOM_BYTES, "unwritable": 1}.get(contact.state, 0)


def _has_later_failure(contacts: list[NodeContact], own: NodeContact | None) -> bool:
    return any(each.state != "ok" and each.tried_index > (own.tried_index if own else 0) for each in contacts)


@once_per_agent
def recorder(context: NodeContext) -> ContactRecorder:
    """Return the recorder of this node. From the first call on, it hears of each job."""
    context.workers.contact_listener = listener = ContactRecorder(context)
    return listener


async def try_stored(context: NodeContext, job: TryDestination, timeout_s: int) -> None:
    """Test a stored destination. Raises HostError. Each failure gets into its state, also a share that hangs."""
    spec = job.destination
    try:
        async with asyncio.timeout(timeout_s):
            await context.workers.run(job, on_failure=_as_contact)
    except TimeoutError:
        error = no_answer(spec, timeout_s)
        recorder(context).doubted.discard(spec.id)
        await recorder(context).record(spec, _as_contact(spec, error))
        raise error from None


def _as_contact(spec: DestinationSpec, problem: Problem) -> Contact:
    return Contact(spec.name, 0, "unreachable", problem.detail_message)


def no_answer(spec: DestinationSpec, timeout_s: int) -> HostError:
    """Return the error for a job that has not ended in time."""
    reason = phrase("no answer within {seconds} s", seconds=timeout_s)
    detail = phrase("cannot use destination {name}: {reason}", name=spec.name, reason=reason)
    return HostError("destination-failed", detail)


class ContactReconciler:
    """A node that has failed tries again, with growing pauses. One other node tells whether it fails there, too."""

    name = _NAME
    watched_tables = ("destination_contact",)
    resync_s = float(FIRST_RETRY_S)

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._recorder = recorder(context)
        self._pauses: dict[str, tuple[int, int]] = {}  # attempts in a row, and the time of the next one

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the attempts that are due."""
        context, now_ms = self._context, self._context.clock.monotonic_ms()
        wanted = {} if context.host_shutdown.has_begun() else await context.read(self._load_wanted)
        self._recorder.doubted &= wanted.keys()
        self._pauses = {each: pause for each, pause in self._pauses.items() if each in wanted or pause[1] > now_ms}
        for destination, has_failed_here in wanted.items():
            first = (0, now_ms + FIRST_RETRY_S * 1000 * has_failed_here)
            attempts, due_ms = self._pauses.setdefault(destination, first)
            if due_ms <= now_ms and destination not in queue.active():
                pause_s = retry_delay_s(attempts + 1, first_s=FIRST_RETRY_S, max_s=MAX_RETRY_S)
                self._pauses[destination] = attempts + 1, now_ms + int(pause_s * 1000)
                queue.keep_running(destination, partial(try_again, context, destination))
        return None

    def _load_wanted(self, reader: Reader) -> dict[str, bool]:
        """Return the destinations that this node has to try, each with whether it has failed there itself."""
        node, wanted = self._context.node, {}
        for row in records.all_destinations(reader) if reader.has_table("destination_contact") else ():
            contacts = contacts_of(reader, row.id)
            own = next((each for each in contacts if each.node == node), None)
            if own and own.state != "ok":
                wanted[row.id] = True
            elif row.id in self._recorder.doubted or self._has_to_confirm(reader, row, contacts, own):
                wanted[row.id] = False
        return wanted

    def _has_to_confirm(
        self, reader: Reader, row: records.StoredDestination, contacts: list[NodeContact], own: NodeContact | None
    ) -> bool:
        """Whether this is the one node that has to try what has failed on others."""
        if contacts and (row.is_on_own_disk or not _has_later_failure(contacts, own)):
            return False
        if not contacts and not state_of(reader, row.id).is_failing:
            return False
        failed, absent = [each.node for each in contacts if each.state != "ok"], absent_nodes(reader)
        if len(set(failed) - absent) > 1 and state_of(reader, row.id).fails_on():
            return False  # two nodes agree, and both try again
        others = (each for each in reader.column(_NODES) if each not in absent and each not in failed)
        return next(others, "") == self._context.node


async def try_again(context: NodeContext, destination: str) -> None:
    """Test a destination, only for its state. One that was full has to take more than the usual test file."""
    recorder(context).doubted.discard(destination)
    try:
        spec = await service.load_destination(context, destination)
        contacts = await context.read(lambda reader: contacts_of(reader, destination))
        if any(each.state == "full" for each in contacts):
            await try_stored(context, TryDestination(spec, reads_first=True, size_bytes=ROOM_BYTES), _ROOM_TIMEOUT_S)
        else:
            await try_stored(context, TryDestination(spec, reads_first=True), _TRY_TIMEOUT_S)
    except (HostError, NotFound) as error:
        context.log.info("destination.still-failing", destination=destination, code=error.code)
