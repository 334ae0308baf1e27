"""The requests that read the VMs of a host. Each import is a log entry of its own, since one could not hold all."""

from typing import Annotated, Final, Self

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.transfer.host_import.responses import HostVms
from girginosvm.features.transfer.vm_import.fields import (
    POOL_MAP_HELP,
    Entry,
    Firewall,
    KeepInterfaceNames,
    NetworkMap,
    OtherNetwork,
    OtherPool,
    Protect,
    SignInFields,
)
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.state.reader import Reader

MAX_VMS: Final = 500
HostAddress = Annotated[
    str,
    field(
        "proxmox://HOST, esxi://HOST or libvirt://HOST, where HOST is [USER@]ADDRESS[:PORT].",
        min_length=1,
        max_length=400,
    ),
]
EachBandwidth = Annotated[
    int, field("Bandwidth limit for copying each VM; 0: no limit.", ge=0, le=100_000, flag="bandwidth", unit="MiB/s")
]


class HostFields(SignInFields, frozen=True, kw_only=True):
    """The fields of a scan and of a start."""

    source: HostAddress
    vms: Annotated[
        tuple[Annotated[str, field("", max_length=8000)], ...],
        field(
            "VM[=NAME],...: VMs by their IDs or names on the host, and their new names.",
            flag="vm",
            max_length=MAX_VMS,
        ),
    ] = ()
    all: Annotated[bool, field("All VMs of the host; --vm then only gives new names.")] = False
    project: Annotated[str, field("Project that the VMs belong to.", min_length=1, max_length=63)] = "default"
    node: Annotated[str, field("Node for all VMs; empty: the cluster chooses.", resource="node", max_length=63)] = ""
    pool: OtherPool = ""
    pools: Annotated[tuple[Entry, ...], field(POOL_MAP_HELP, flag="map-pool", max_length=64)] = ()
    network: OtherNetwork = ""
    networks: NetworkMap = ()
    addresses: Annotated[
        tuple[Entry, ...],
        field(
            "VM=ADDRESS: an IP address that is configured in the guest of this VM.",
            flag="address",
            separated=True,
            max_length=4 * MAX_VMS,
        ),
    ] = ()
    firewalls: Annotated[
        tuple[Entry, ...],
        field(
            "VM=PRESET: the preset of the firewall for this VM, in place of --firewall.",
            flag="vm-firewall",
            separated=True,
            max_length=MAX_VMS,
        ),
    ] = ()
    firewall: Firewall = "auto"
    protect: Protect = None
    keep_interface_names: KeepInterfaceNames = True

    def with_defaults(self, reader: Reader, actor: Actor) -> Self:
        return msgspec.structs.replace(self, pool=self.pool or Defaults(reader, self.project).require("pool"))


@action(
    "POST /v1/import-hosts/scan",
    cli="vm import-host scan",
    permission="import.create",
    summary="Show the VMs of a Proxmox, ESXi or libvirt host, and what their import would create",
    response=HostVms,
    positionals=("source",),
    examples=("girginosvm vm import --scan proxmox://pve1 --map-network vmbr0=lan",),
)
class ScanImportHost(HostFields, AgentRequest, frozen=True, kw_only=True):
    """Reads all VMs unless some are named, and reserves nothing. Each VM is checked separately, so the cluster may not
    have room for all of them together. Only for administrators."""


@action(
    "POST /v1/import-hosts/start",
    cli="vm import-host start",
    permission="import.create",
    summary="Import the VMs of a Proxmox, ESXi or libvirt host",
    response=HostVms,
    positionals=("source",),
    examples=(
        "girginosvm vm import --from-host proxmox://pve1 --all --map-network vmbr0=lan --map-pool local-lvm=fast",
        "girginosvm vm import --from-host esxi://esx1 --vm 7,12=shop --network lan",
    ),
)
class StartHostImport(HostFields, AgentRequest, frozen=True, kw_only=True):
    """VMs that are off are imported at once. Running VMs are copied while they run; then shut them down, and run `vm
    import finish --from-host`. A VM that is refused does not stop the others, and repeating the command skips the VMs
    that already have an import. Only for administrators."""

    parallel: Annotated[int, field("How many VMs are copied at a time.", ge=1, le=8)] = 2
    bandwidth_mib_s: EachBandwidth = 0
