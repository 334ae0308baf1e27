"""The request for the packages of hosts, and its answer."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field

PackageState = Literal["unknown", "damaged", "checking", "failed", "waiting", "needs-reboot", "unchecked", "current"]


class NodePackages(msgspec.Struct, frozen=True, kw_only=True):
    """One host. ``waiting`` and ``security`` count packages as of ``checked_at``, and are null without a check.
    ``reboot_for``: installed packages that need a reboot. ``old_qemu``: VMs whose QEMU has been replaced since it
    started. ``problem`` explains the states `unknown`, `damaged` and `failed`. ``kernel_package`` brings the kernels
    of the kind that runs. ``tried_kernel``: the last one that was booted once. ``drbd_module``: its version."""

    node: str
    state: PackageState
    waiting: int | None = None
    security: int | None = None
    checked_at: str = ""
    kernel: str = ""
    default_kernel: str = ""
    newest_kernel: str = ""
    kernel_package: str = ""
    tried_kernel: str = ""
    drbd_module: str = ""
    reboot_for: list[str] = []
    old_qemu: list[str] = []
    problem: str = ""


class WaitingPackage(msgspec.Struct, frozen=True, kw_only=True):
    """A newer version of a package, and the nodes on which it would replace the version ``installed``.
    That is empty for a package that is new there. ``held``: apt keeps the installed version."""

    name: str
    arch: str
    installed: str
    version: str
    security: bool
    nodes: tuple[str, ...]
    held: bool = False


class PackagesOfHosts(msgspec.Struct, frozen=True, kw_only=True):
    """``daily``: the daily check is on. ``packages`` has the security updates first."""

    daily: bool
    hosts: list[NodePackages]
    packages: list[WaitingPackage] = []


@action(
    "GET /v1/packages",
    cli="node packages",
    permission="node.read",
    summary="Show waiting packages, needed reboots and VMs with an old QEMU",
    response=PackagesOfHosts,
    positionals=("node",),
    examples=("girginosvm node list --packages", "girginosvm node list --packages h2 -f json"),
)
class ShowPackages(AgentRequest, frozen=True, kw_only=True):
    """Each host is asked now, and compares what it has installed with its last check. No repository is contacted:
    `node upgrade --check` does that. girginosvm itself is not listed; see `update check`."""

    node: Annotated[str, field("Only this node or witness.", max_length=63)] = ""
