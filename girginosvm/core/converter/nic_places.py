"""Says which name Linux gives an interface in its PCI slot on another platform, systemd.net-naming-scheme(7)."""

from __future__ import annotations

import msgspec


class NicPlace(msgspec.Struct, frozen=True, kw_only=True):
    """Where an interface is in the source. The kernel finds interfaces of one ``model`` by ascending ``order``.

    ``names`` are those that its slot can give it, and ``reported_name`` is the name that the running system has told.
    """

    model: str = ""
    order: int | None = None
    names: tuple[str, ...] = ()
    reported_name: str = ""


def proxmox_place(index: int, model: str, *, is_q35: bool) -> NicPlace:
    """Return the place of ``net<index>``. The first six are in slots 18 to 23, and the others behind a bridge."""
    names: tuple[str, ...]
    if index < 6:
        slot = 18 + index
        names = (f"enp6s{slot}", f"ens{slot}") if is_q35 else (f"ens{slot}", f"enp0s{slot}")
    else:
        names = (f"enp{7 if is_q35 else 1}s{index - 5}",)
    return NicPlace(model=model, order=index, names=names)


def esxi_place(slot: int | None, model: str) -> NicPlace:
    """Return the place for a ``pciSlotNumber``, whose bits are the function and number of a bridge, and the device."""
    if slot is None:
        return NicPlace(model=model)
    function, bridge, device = slot >> 10, slot >> 5 & 31, slot & 31
    return NicPlace(model=model, order=(bridge * 8 + function) * 32 + device, names=(f"ens{slot}",))


def libvirt_place(bus: int, slot: int, function: int, model: str) -> NicPlace:
    """Return the place for a PCI address. Behind a root port, the slot is 0 and only the bus is in the name."""
    suffix = f"f{function}" if function else ""
    names = (f"enp{bus}s{slot}{suffix}", *([f"ens{slot}{suffix}"] if slot else []))
    return NicPlace(model=model, order=(bus * 32 + slot) * 8 + function, names=names)
