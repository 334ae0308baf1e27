"""The statements of availability. Those for tenants have no field about a node."""

import msgspec

from girginosvm.features.tenants.availability.records import Cause


class AvailabilitySums(msgspec.Struct, frozen=True, kw_only=True):
    """The seconds in which VMs ran, and those of each cause for which they did not.

    ``available_percent`` is the share of the known time without maintenance and failures, rounded down. It is null if
    no time is known.
    """

    available_percent: float | None
    up_s: float
    user_s: float
    suspension_s: float
    guest_s: float
    maintenance_s: float
    failure_s: float
    unknown_s: float


class VmAvailability(AvailabilitySums, frozen=True, kw_only=True):
    """The sums of one VM, which may have been deleted since. ``vm`` is its ID, and ``name`` its last one."""

    vm: str
    name: str


class Interruption(msgspec.Struct, frozen=True, kw_only=True):
    """A time in which a VM did not run with an open network, or of which that is not known, within the month.

    ``reason`` says more than ``cause``. Later releases may add reasons.
    """

    vm: str
    name: str
    since: str
    until: str
    duration_s: float
    cause: Cause
    reason: str


class InterruptionOnNode(Interruption, frozen=True, kw_only=True):
    """An interruption, with the name of the node that the VM was on when it began."""

    node: str


class _Statement(AvailabilitySums, frozen=True, kw_only=True):
    month: str
    until: str
    vms: list[VmAvailability]
    left_out: int


class Availability(_Statement, frozen=True, kw_only=True):
    """The availability in a month of UTC, as far as it has passed: up to ``until``.

    ``left_out`` counts the interruptions that the sums include, but the list has no room for.
    """

    interruptions: list[InterruptionOnNode]


class OwnAvailability(_Statement, frozen=True, kw_only=True):
    """The availability in a month of UTC, up to ``until``, while the VMs were the customer's.

    ``left_out`` counts the interruptions that the sums include, but the list has no room for.
    """

    interruptions: list[Interruption]
