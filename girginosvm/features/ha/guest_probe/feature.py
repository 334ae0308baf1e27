"""The manifest of the feature ``guest_probe``."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Copy, Delete, Holding, Keep, Value
from girginosvm.core.registry import Feature
from girginosvm.features.ha.guest_probe import commands, queries, schema

_UNPROBED: Final[dict[str, Value]] = {
    "state": "waiting",
    "held_until_ms": 0,
    "counted_from_ms": 0,
    "unanswered_at_ms": 0,
    "hung_at_ms": 0,
}


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.ha.guest_probe.reconciler import GuestProbeReconciler  # only the agent needs it

    return () if context.settings.witness else (GuestProbeReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.ha.guest_probe.handlers import show_screenshot  # only the agent needs it

    return {queries.ShowScreenshot: show_screenshot}


MANIFEST: Final = Feature(
    name="guest_probe",
    actions=(queries.ListGuestProbes, queries.ShowScreenshot, commands.ReportGuestProbe, commands.ResetHungGuest),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "guest_probe",
            vm=Delete(),
            clone=Copy(reset=_UNPROBED),
            join=Copy(reset=_UNPROBED),
            backup=BY_COMMAND,
            customer_change=Keep(),
        ),
        Holding(
            "guest_reset",
            vm=Delete(),
            node=Keep(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "vm.probe-set": "VM {name} has the probe {probe}",
        "vm.watchdog-added": "VM {name} has a watchdog device from its next start on",
        "vm.watchdog-removed": "VM {name} has no watchdog device from its next start on",
        "vm.probe-unanswered": "VM {name} does not answer its probe {probe}; its guest still works, and is not reset",
        "vm.guest-reset": "the guest of VM {name} has shown no sign of life for a minute, and is reset",
        "vm.resets-held": "VM {name} was reset {count} times within an hour; further resets are on hold",
        "vm.guest-hung": "the guest of VM {name} hangs, and is not reset, because resets are on hold",
    },
)
