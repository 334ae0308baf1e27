"""What a VM needs of a node besides memory and space: Secure Boot, a TPM, dedicated cores, a processor."""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.host.tuning_types import HostCapabilities
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.capabilities import capabilities_by_node
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.cluster.node.platforms import nodes_unlike
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.allocation import Demand
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.vm.passthrough.allocation import with_devices
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def with_requirements(
    db: Reader | Tx, request: PlacementRequest, options: VmOptions, demand: Demand | None, vm: str = ""
) -> PlacementRequest:
    """Return the request with all nodes excluded that lack the Secure Boot, TPM or dedicated cores that a VM needs.

    ``vm`` is the ID of the VM, if it exists already. Its host devices then count, too.
    """
    request = with_devices(db, request, vm)
    excluded, in_huge_pages = dict(request.excluded), set()
    if options.secure_boot or options.tpm:
        for node, capabilities in capabilities_by_node(db).items():
            if reason := _missing_option(capabilities.host, options):
                excluded[node] = ("firmware-missing", reason)
    for node, offer in (pinnings.offers(db, demand, vm) if demand else {}).items():
        if isinstance(offer, PlacementMessage):
            excluded.setdefault(node, ("numa-node-full", offer))
        elif offer.layout.huge_pages:
            in_huge_pages.add(node)
    return msgspec.structs.replace(request, excluded=excluded, in_huge_pages=frozenset(in_huge_pages))


def with_processor(
    db: Reader | Tx, request: PlacementRequest, settings: ProcessorSettings, guest: GuestProcessor | None = None
) -> PlacementRequest:
    """Return the request with all nodes excluded on which the VM cannot start, or ``guest`` cannot continue."""
    return msgspec.structs.replace(
        request, excluded=request.excluded | processors.unsuitable_nodes(db, settings, guest)
    )


def with_platform(
    db: Reader | Tx, request: PlacementRequest, node: str, *, replicates: bool = False
) -> PlacementRequest:
    """Return the request with all nodes excluded whose platform is not that of the VM's node.

    This reason replaces others, since no change of the VM removes it. ``replicates``: DRBD has to be the same, too.
    """
    return msgspec.structs.replace(request, excluded=request.excluded | nodes_unlike(db, node, replicates=replicates))


def _missing_option(host: HostCapabilities, options: VmOptions) -> PlacementMessage | None:
    if options.secure_boot and not host.has_secure_boot:
        return PlacementMessage("secure-boot")
    return PlacementMessage("tpm") if options.tpm and not host.has_tpm else None


def missing_firmware(db: Reader | Tx, node: str, firmware: str, options: VmOptions) -> PlacementMessage | None:
    """Return which of firmware, Secure Boot and TPM a node lacks for a VM, or None."""
    firmwares = nodes.firmwares(db, node)
    if firmwares and firmware not in firmwares:
        return PlacementMessage("firmware", {"firmware": firmware.upper()})
    return _missing_option(capabilities_by_node(db)[node].host, options) if options.secure_boot or options.tpm else None


def require_firmware(tx: Tx, node: str, options: VmOptions) -> None:
    """Raise Conflict ``firmware-missing`` if the node lacks Secure Boot or a TPM."""
    if reason := _missing_option(capabilities_by_node(tx)[node].host, options):
        raise Conflict(
            "firmware-missing", phrase("node {node} {reason}", node=nodes.node_name(tx, node), reason=reason.message)
        )


def require_uefi(firmware: str, options: VmOptions) -> None:
    """Raise Invalid if Secure Boot would be combined with BIOS."""
    if options.secure_boot and firmware != "uefi":
        detail = phrase("Secure Boot needs the firmware UEFI, but the VM or its image has BIOS")
        hint = phrase("use an image that boots with UEFI, and --firmware uefi; or use --no-secure-boot")
        raise Invalid("body-invalid", detail, hint=hint)
