"""Changes the probe and the watchdog of a VM, and counts its resets, for the commands of ``ha``."""

from __future__ import annotations

import re
from typing import Final

import msgspec

from girginosvm.core.errors import Invalid, NotFound, field_error
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.guest_probe.records import find_probed
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.options import get_options, store_options
from girginosvm.features.vm.vm.records import nics_of
from girginosvm.features.vm.vm.service import get_vm, set_desired
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

RESET_WINDOW_MS: Final = 3_600_000
_PROBE: Final = re.compile(r"off|agent|tcp:([1-9][0-9]{0,4})")
_MAX_PORT: Final = 65535
# The IDs of the VMs with a hold at the first parameter, or with a reset that counts after the second one.
FLAPPING_SQL: Final = (
    "SELECT vm FROM guest_probe p WHERE held_until_ms > ? "
    "OR EXISTS (SELECT 1 FROM guest_reset r WHERE r.vm = p.vm AND r.at_ms > max(?, p.counted_from_ms))"
)


def check_probe(probe: str) -> None:
    """Raise Invalid unless the text names a probe, or is ``off``."""
    match = _PROBE.fullmatch(probe)
    if match is None or int(match[1] or 0) > _MAX_PORT:
        detail = phrase(
            "{probe} is not a valid probe: use tcp:PORT with a port from 1 to 65535, agent or off", probe=repr(probe)
        )
        raise Invalid("body-invalid", detail, errors=(field_error("/probe", detail),))


def probe_of(db: Reader | Tx, vm: str) -> str:
    """Return the probe of a VM, or ``off``."""
    return str(db.value("SELECT probe FROM guest_probe WHERE vm = ?", (vm,)) or "off")


def set_probe(tx: Tx, vm: str, probe: str) -> None:
    """Give a VM a probe, which begins with its first answer. ``off`` also ends a hold."""
    check_probe(probe)
    row = get_vm(tx, vm, allow_deleting=False)
    if probe.startswith("tcp:") and not nics_of(tx, vm):
        detail = phrase("cannot probe a TCP port of VM {name}: it has no network interface", name=row.name)
        raise NotFound("interface-missing", detail, hint=f"girginosvm ha set {row.name} --probe agent")
    if probe == "off":
        tx.execute("DELETE FROM guest_probe WHERE vm = ?", (vm,))
    else:
        tx.execute(
            "INSERT INTO guest_probe (vm, probe, counted_from_ms) VALUES (?, ?, ?) "
            "ON CONFLICT DO UPDATE SET probe = excluded.probe, state = 'waiting' WHERE probe <> excluded.probe",
            (vm, probe, tx.log_time_ms),
        )
    tx.event("vm.probe-set", "vm", vm, event_text("vm.probe-set", name=row.name, probe=probe))


def set_watchdog(tx: Tx, vm: str, *, enabled: bool) -> None:
    """Add or remove the watchdog device. A running guest has the change after ``vm reboot``."""
    options = get_options(tx, vm)
    if options.watchdog == enabled:
        return
    row = tasks.get_own_vm(tx, vm)
    store_options(tx, vm, msgspec.structs.replace(options, watchdog=enabled))
    set_desired(tx, row, "vm.set", power=tasks.kept_power(tx, row))
    kind = "vm.watchdog-added" if enabled else "vm.watchdog-removed"
    tx.event(kind, "vm", vm, event_text(kind, name=row.name))


def recent_resets(db: Reader | Tx, vm: str) -> int:
    """Return the number of a VM's resets that count towards a hold."""
    sql = (
        "SELECT count(*) FROM guest_reset JOIN guest_probe USING (vm) WHERE vm = ? AND at_ms > max(?, counted_from_ms)"
    )
    return int(db.value(sql, (vm, db.log_time_ms - RESET_WINDOW_MS)))


def resets_held_until_ms(db: Reader | Tx, vm: str) -> int:
    """Return the end of the hold on a VM's resets, or 0 if there is none."""
    sql = "SELECT held_until_ms FROM guest_probe WHERE vm = ? AND held_until_ms > ?"
    return int(db.value(sql, (vm, db.log_time_ms)) or 0)


def end_hold(tx: Tx, vm: str) -> bool:
    """Let the earlier resets of a VM no longer count. Returns whether it has a probe."""
    tx.execute("UPDATE guest_probe SET held_until_ms = 0, counted_from_ms = ? WHERE vm = ?", (tx.log_time_ms, vm))
    return find_probed(tx, vm) is not None
