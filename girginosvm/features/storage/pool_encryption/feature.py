"""The manifest of the feature ``pool_encryption``."""

from typing import Any, Final

from girginosvm.core.holdings import Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.storage.pool_encryption import commands, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.storage.pool_encryption.reconciler import EncryptionReconciler  # only the agent needs it

    return (EncryptionReconciler(context),)


MANIFEST: Final = Feature(
    name="pool_encryption",
    actions=(commands.UnlockPool, commands.ReportUnlock, commands.ReportPoolEncryption, commands.StorePoolKey),
    schema=schema.CHANGES,
    holdings=(
        Holding("pool_key", restore=Keep(), sealed=("sealed_key",)),
        Holding("pool_encryption", node=Call(service.forget_node)),
        Holding(
            "pool_unlock",
            node=Call(commands.cancel_for_node),
            pool=Call(commands.cancel_for_pool),
            restore=Delete(),
        ),
    ),
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    event_messages={
        "vm.clear-text": "data of VM {name} leaves its encrypted pool, and is stored in clear text: {parts}",
        "pool.unlock-asked": "storage pool {name} is being unlocked on {node} with the cluster's key",
        "pool.erase-asked": "the encrypted storage pool {name} was removed; its nodes erase its keys",
    },
)
