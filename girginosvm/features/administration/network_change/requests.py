"""The requests that change a network device of hosts."""

from typing import Annotated, ClassVar, Final, Literal

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.host_run.requests import DryRun
from girginosvm.features.administration.host_run.responses import HostRunPlan

NO_ADDRESS: Final = "none"
DeviceName = Annotated[
    str,
    field(
        "Card, bond, bridge or VLAN.",
        pattern=r"^[A-Za-z][A-Za-z0-9_.-]{0,14}$",
        pattern_help="letters, digits and _ . -, beginning with a letter, at most 15 characters",
    ),
]
Nodes = Annotated[
    tuple[NameOrId, ...], field("Nodes.", flag="node", resource="node", separated=True, unique=True, max_length=1000)
]
AllNodes = Annotated[bool, field("All nodes, except witnesses.")]
KeepVms = Annotated[
    bool, field("VMs that cannot move stay. While their host is cut off, protected ones may freeze or fail over.")
]


@action(
    "POST /v1/network-devices/{device}",
    cli="node interface set",
    permission="host.manage",
    summary="Create or change a bond or a bridge, or set the MTU or the replication address of a device",
    response=HostRunPlan,
    status=202,
    examples=(
        "girginosvm node interface set bond0 --bond eno1,eno2 --mode 802.3ad --all",
        "girginosvm node interface set br0 --bridge-port bond0 --node h2 --dry-run",
        "girginosvm node interface set ens1f0 --mtu 9000 --replication-address 10.20.0.11/24 --all",
    ),
)
class SetHostInterface(AgentRequest, frozen=True, kw_only=True):
    """The hosts change one after the other, each while its VMs are elsewhere. A host that loses connectivity through
    the change undoes it, and the run stops. The addresses of a card move to its bond or bridge, and further cards give
    up their DHCP leases. `node run status`, `resume` and `cancel` control the run."""

    idempotent: ClassVar[bool] = True

    device: DeviceName
    bond: Annotated[
        tuple[DeviceName, ...],
        field("Make it a bond of exactly these cards.", separated=True, unique=True, max_length=16),
    ] = ()
    mode: Annotated[
        Literal["active-backup", "802.3ad"] | None,
        field("Mode of the bond; a new one gets active-backup. 802.3ad is LACP, which the switch must have too."),
    ] = None
    bridge: Annotated[
        str,
        field(
            "Make it a bridge whose port is this card, bond or VLAN.",
            flag="bridge-port",
            former_flag="bridge",
            max_length=15,
        ),
    ] = ""
    mtu: Annotated[
        Annotated[int, msgspec.Meta(ge=1280, le=9216)] | None,
        field("MTU in bytes, also for the cards, bond and bridge that are connected to the device."),
    ] = None
    replication_address: Annotated[
        str,
        field(
            "Address for replicated disks, such as 10.20.0.11/24; further nodes get the following ones, in the order "
            "of their names. `none` removes it.",
            max_length=64,
        ),
    ] = ""
    nodes: Nodes = ()
    all: AllNodes = False
    keep_vms: KeepVms = False
    dry_run: DryRun = False


@action(
    "POST /v1/network-devices/{device}/delete",
    cli="node interface delete",
    permission="host.manage",
    summary="Delete a bond or a bridge of hosts",
    response=HostRunPlan,
    status=202,
    examples=("girginosvm node interface delete bond0 --node h2",),
)
class DeleteHostInterface(AgentRequest, frozen=True, kw_only=True):
    """The IP addresses of the deleted device, or its place in a bridge, pass to one of its ports. The hosts change as
    with `node interface set`."""

    idempotent: ClassVar[bool] = True

    device: DeviceName
    nodes: Nodes = ()
    all: AllNodes = False
    keep_vms: KeepVms = False
    dry_run: DryRun = False


class ChangePreview(msgspec.Struct, frozen=True):
    """Whether the host differs from what was asked for. ``notes`` say what becomes of its addresses and VLANs."""

    is_needed: bool
    notes: list[Message] = []


@action(
    "GET /v1/nodes/{node}/network-change",
    permission="network.report",
    summary="Ask a node whether it can change a network device",
    response=ChangePreview,
)
class PreviewNetworkChange(AgentRequest, frozen=True, kw_only=True):
    """Only nodes ask this of each other. Nothing is changed."""

    node: Annotated[str, field("ID of the node that is asked.", max_length=64)]
    options: Annotated[str, field("The options of the run, in JSON.", max_length=2000)]
