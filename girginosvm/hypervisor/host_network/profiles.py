"""Makes the profiles of NetworkManager for a change from the present ones (nm-settings-dbus(5)). Pure.

A profile keeps all that the change does not concern, such as its routes or the options of its card.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping
from typing import Any, Final

from girginosvm.hypervisor.host_network.bus import variant
from girginosvm.hypervisor.host_network.interface import DeviceSpec, HostChange

Profile = dict[str, dict[str, Any]]  # variants by setting and property
RouteMetrics = Mapping[tuple[str, str], int]  # by device and by the setting ipv4 or ipv6

_WIRED: Final = "802-3-ethernet"
_FAMILIES: Final = ("ipv4", "ipv6")
_PORT_PROPERTIES: Final = ("master", "controller", "slave-type", "port-type")
_PRIORITY: Final = 100  # so that an unused profile of the same card does not take it at the next boot
_BOND_OPTIONS: Final = {"802.3ad": {"lacp_rate": "fast", "xmit_hash_policy": "layer3+4"}}


def uuid_of(profile: Profile) -> str:
    """Return the ID of a profile."""
    return str(profile["connection"]["uuid"]["data"])


def essentials(profile: Profile) -> list[object]:
    """Return the parts of a profile that decide what its device reaches."""
    settings = [profile.get(name, {}) for name in (*_FAMILIES, _WIRED, "bond", "bridge", "vlan")]
    return [profile["connection"].get("master"), *settings]


def static_addresses(profile: Profile) -> set[str]:
    """Return the addresses that a profile names, without their prefix lengths."""
    lists = (profile.get(family, {}).get("address-data", {}).get("data", ()) for family in _FAMILIES)
    return {entry["address"]["data"] for entries in lists for entry in entries}


def without_deprecated(profile: Profile) -> Profile:
    """Return a profile without the old forms of addresses and routes, which would override the complete ones."""
    profile = copy.deepcopy(profile)
    for setting in (profile.get(family, {}) for family in _FAMILIES):
        for name in ("addresses", "routes", *(("dns",) if "dns-data" in setting else ())):
            setting.pop(name, None)
    return profile


def has_autoconnect(profile: Profile) -> bool:
    """Return whether NetworkManager starts a profile by itself."""
    return bool(profile["connection"].get("autoconnect", {}).get("data", True))


def without_autoconnect(profile: Profile) -> Profile:
    """Return a profile that NetworkManager does not start by itself."""
    return profile | {"connection": profile["connection"] | {"autoconnect": variant("b", value=False)}}


def profiles_for(
    change: HostChange, present: Mapping[str, Profile], metrics: RouteMetrics, new_id: Callable[[], str]
) -> dict[str, Profile]:
    """Return the profile of each device of the change, in its order. ``present`` has the active ones by device."""
    profiles: dict[str, Profile] = {}
    for spec in change.devices:
        profile = copy.deepcopy(present[spec.name]) if spec.name in present else _new_profile(spec, new_id())
        profile["connection"] |= {"autoconnect": variant("b", value=True), "interface-name": variant("s", spec.name)}
        profile.setdefault(_WIRED, {})["mtu"] = variant("u", spec.mtu)
        if spec.bond_mode:
            options = {"mode": spec.bond_mode, "miimon": "100", **_BOND_OPTIONS.get(spec.bond_mode, {})}
            profile["bond"] = {"options": variant("a{ss}", options)}
        if spec.controller:
            _make_port(profile, spec.controller, profiles[spec.controller])
        else:
            _detach(profile)
            # A device that has no address now may be waiting for DHCP.
            source = spec.addresses_from or ("" if spec.added_address else spec.name)
            _set_addresses(profile, spec, present.get(source, {}))
            _keep_metrics(profile, source, metrics)
        profiles[spec.name] = profile
    return profiles


def _new_profile(spec: DeviceSpec, uuid: str) -> Profile:
    kind = spec.kind if spec.kind in ("bond", "bridge") else _WIRED
    connection = {"id": variant("s", spec.name), "uuid": variant("s", uuid), "type": variant("s", kind)}
    profile = {"connection": connection | {"autoconnect-priority": variant("i", _PRIORITY)}}
    if kind != _WIRED:
        profile["connection"]["autoconnect-slaves"] = variant("i", 1)
    if spec.mac:  # DHCP servers and providers know the host by it
        profile[_WIRED] = {"assigned-mac-address": variant("s", spec.mac)}
    if kind == "bridge":
        profile["bridge"] = {"stp": variant("b", value=False)}
    return profile


def _make_port(profile: Profile, name: str, controller: Profile) -> None:
    if profile["connection"].get("master", {}).get("data") in (name, uuid_of(controller)):
        return
    _detach(profile)
    profile["connection"] |= {"master": variant("s", name), "slave-type": controller["connection"]["type"]}
    profile["connection"].pop("zone", None)
    for setting in (*_FAMILIES, "proxy"):
        profile.pop(setting, None)


def _detach(profile: Profile) -> None:
    for name in _PORT_PROPERTIES:
        profile["connection"].pop(name, None)
    for setting in ("bond-port", "bridge-port"):
        profile.pop(setting, None)


def _set_addresses(profile: Profile, spec: DeviceSpec, source: Profile) -> None:
    for family in _FAMILIES:
        profile[family] = copy.deepcopy(source.get(family, {"method": variant("s", "disabled")}))
    if zone := source.get("connection", {}).get("zone"):
        profile["connection"]["zone"] = zone
    for text, is_added in ((spec.removed_address, False), (spec.added_address, True)):
        if text:
            family = "ipv6" if ":" in text else "ipv4"
            profile[family] = _with_address(profile[family], text, is_added=is_added)


def _keep_metrics(profile: Profile, source: str, metrics: RouteMetrics) -> None:
    for family in _FAMILIES:
        is_automatic = profile[family].get("route-metric", {}).get("data", -1) < 0
        if is_automatic and (source, family) in metrics:
            profile[family]["route-metric"] = variant("x", metrics[source, family])


def _with_address(setting: dict[str, Any], text: str, *, is_added: bool) -> dict[str, Any]:
    address, _, prefix = text.partition("/")
    entries = [each for each in setting.get("address-data", {}).get("data", ()) if each["address"]["data"] != address]
    if is_added:
        entries.append({"address": variant("s", address), "prefix": variant("u", int(prefix))})
    method = setting["method"]["data"] if setting["method"]["data"] in ("auto", "dhcp") else "manual"
    if method == "manual" and not entries:
        return {"method": variant("s", "disabled")}
    return setting | {"method": variant("s", method), "address-data": variant("aa{sv}", entries)}
