"""The resources that a quota can limit, and who has a quota."""

from __future__ import annotations

from typing import Final, Literal, NamedTuple, get_args

from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

Resource = Literal["vms", "vcpu", "memory", "disk", "addresses", "snapshots", "backups", "vpcs", "devices"]
RESOURCES: Final[tuple[Resource, ...]] = get_args(Resource)
_IN_BYTES: Final = ("memory", "disk")


class Owner(NamedTuple):
    """A customer by its ID, or a project by its name. The other field is empty."""

    customer: str = ""
    project: str = ""


def unit_of(resource: Resource) -> Literal["count", "bytes"]:
    """Return what the amounts of a resource are measured in."""
    return "bytes" if resource in _IN_BYTES else "count"


def format_amount(resource: Resource, amount: int) -> str:
    """Return an amount of a resource as users read it: ``64``, or ``256 GiB``."""
    return format_size(amount) if resource in _IN_BYTES else str(amount)


def describe_resource(resource: Resource) -> Message:
    """Return the name of a resource for a sentence."""
    return {
        "vms": phrase("VMs"),
        "vcpu": phrase("vCPUs"),
        "memory": phrase("memory"),
        "disk": phrase("disk space"),
        "addresses": phrase("public IPv4 addresses"),
        "snapshots": phrase("snapshots"),
        "backups": phrase("backups"),
        "vpcs": phrase("VPCs"),
        "devices": phrase("host devices"),
    }[resource]
