"""The requests that begin a run. A node answers them itself, since the plan depends on the state of Raft."""

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.host.package_types import EXCLUSION_PATTERN
from girginosvm.features.administration.host_run.responses import HostRunPlan, UpgradeOutput

Node = Annotated[NameOrId, field("Node.", resource="member")]
StopUnmovable = Annotated[
    bool, field("VMs that cannot move are shut down with their host, and start again after its boot.")
]
DryRun = Annotated[bool, field("Show the plan; change nothing.")]
Exclusion = Annotated[
    str,
    field(
        "Name of a package, or a pattern.",
        pattern=EXCLUSION_PATTERN,
        pattern_help="the name of a package, or a pattern such as kernel*",
        max_length=200,
    ),
]


@action(
    "POST /v1/host-run/upgrade",
    cli="node upgrade",
    permission="host.manage",
    summary="Install the waiting packages of hosts, one host after the other",
    response=HostRunPlan,
    status=202,
    positionals=("nodes",),
    examples=(
        "girginosvm node upgrade --all --dry-run",
        "girginosvm node upgrade h2 h3 --security",
        "girginosvm node upgrade --all --exclude 'kernel*' --exclude qemu-kvm-core",
        "girginosvm node upgrade --all --exclude 'linux-image*' --exclude 'qemu-system*'",
        "girginosvm node upgrade --all --at 02:00",
    ),
)
class UpgradeHosts(AgentRequest, frozen=True, kw_only=True):
    """If a host needs a reboot or gets a new QEMU, its VMs move away first, and return before the next host begins.
    A failure stops the run. `node run status`, `pause`, `resume` and `cancel` control it. girginosvm itself is
    installed by `update apply`."""

    idempotent: ClassVar[bool] = True

    nodes: Annotated[tuple[NameOrId, ...], field("Nodes.", resource="member", max_length=1000)] = ()
    all: Annotated[bool, field("All nodes, witnesses included.")] = False
    security: Annotated[bool, field("Only security updates.")] = False
    exclude: Annotated[
        tuple[Exclusion, ...],
        field("Leave these packages out: names, or patterns as in a shell.", separated=True, max_length=100),
    ] = ()
    reboot_only: Annotated[bool, field("Install nothing; reboot the hosts that need it.")] = False
    at: Annotated[
        str,
        field(
            "Begin at this time, such as 02:00 or 2027-05-18T02:00+03:00. The default time zone is UTC.", max_length=64
        ),
    ] = ""
    stop_unmovable: StopUnmovable = False
    test: Annotated[
        bool | None,
        field(
            "End with the steps of the acceptance test that are affected by the upgraded packages. Default: "
            "safeguard upgrade-test."
        ),
    ] = None
    dry_run: DryRun = False


@action(
    "POST /v1/nodes/{node}/reboot",
    cli="node reboot",
    permission="host.manage",
    summary="Move the VMs of a node away, reboot its host, and bring them back",
    response=HostRunPlan,
    status=202,
    examples=("girginosvm node reboot h2",),
)
class RebootHost(AgentRequest, frozen=True, kw_only=True):
    """The host boots its default kernel, and is tested before its VMs return. `node run status` shows the step."""

    idempotent: ClassVar[bool] = True

    node: Node
    stop_unmovable: StopUnmovable = False
    dry_run: DryRun = False


@action(
    "POST /v1/nodes/{node}/poweroff",
    cli="node poweroff",
    permission="host.manage",
    summary="Move the VMs of a node away, and switch its host off",
    response=HostRunPlan,
    status=202,
    examples=("girginosvm node poweroff h2",),
)
class PowerOffHost(AgentRequest, frozen=True, kw_only=True):
    """girginosvm cannot switch the host on again. The node stays in maintenance until `node maintenance off`."""

    idempotent: ClassVar[bool] = True

    node: Node
    stop_unmovable: StopUnmovable = False
    dry_run: DryRun = False


@action(
    "GET /v1/nodes/{node}/upgrade-output",
    cli="node upgrade output",
    permission="host.manage",
    summary="Show what the package manager has written on a host in the last upgrade",
    response=UpgradeOutput,
    examples=("girginosvm node run status --log h2",),
)
class ShowUpgradeOutput(AgentRequest, frozen=True, kw_only=True):
    """The output is stored on the host, so the host must be reachable."""

    node: Node
