"""The list of all features. A new one is added here, and only here; everything else comes from its manifest."""

from typing import Final

from girginosvm.core.registry import Registry
from girginosvm.features import (
    arpguard,
    auth,
    center,
    cluster,
    diagnostics,
    event,
    firewall,
    ha,
    image,
    installation,
    ipam,
    membership,
    migration,
    network,
    node,
    operation,
    replica,
    storage,
    vm,
)

REGISTRY: Final = Registry(
    (
        auth.MANIFEST,
        cluster.MANIFEST,
        membership.MANIFEST,
        node.MANIFEST,
        center.MANIFEST,
        installation.MANIFEST,
        storage.MANIFEST,
        network.MANIFEST,
        image.MANIFEST,
        vm.MANIFEST,
        firewall.MANIFEST,
        ipam.MANIFEST,
        arpguard.MANIFEST,
        replica.MANIFEST,
        migration.MANIFEST,
        ha.MANIFEST,
        operation.MANIFEST,
        event.MANIFEST,
        diagnostics.MANIFEST,
    ),
    is_tested=True,
)
