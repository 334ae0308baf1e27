"""The row of a snapshot as a record."""

from girginosvm.state.records import Record


class StoredSnapshot(Record, frozen=True, kw_only=True):
    """A snapshot of a VM. ``booked_bytes`` are booked in ``pool`` on ``node``."""

    id: str
    created_index: int
    vm: str
    name: str
    note: str
    consistency: str
    memory_path: str  # empty if the memory was not saved
    hardware: str  # what saved memory depends on
    schedule: str  # the ID of the schedule that has made it
    pool: str
    node: str
    booked_bytes: int
    at_ms: int
    processor: str = ""  # what the guest in saved memory was started with, if that is known
