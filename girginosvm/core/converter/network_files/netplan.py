"""Reads the YAML files of netplan, netplan(5). Later files add to earlier ones."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import yaml

from girginosvm.core.converter.network_files.profile import GuestFiles, Profile, mac_address

PATTERNS: Final = ("/etc/netplan/*.yaml",)
_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)  # other loaders take a MAC address for a number
_MAX_LEVELS: Final = 16
_MAX_VALUES: Final = 20_000
_TRUE: Final = ("true", "yes", "on", "y")


def read(files: GuestFiles) -> Iterator[Profile]:
    """Yield a profile for each Ethernet device, bond, bridge and VLAN."""
    devices: dict[tuple[str, str], dict[str, Any]] = {}
    paths: dict[tuple[str, str], str] = {}
    for path in files.matching(*PATTERNS):
        try:
            network = _mapping(_mapping(_load(files.texts[path])).get("network"))
            for section in ("ethernets", "bonds", "bridges", "vlans"):
                for key, settings in _mapping(network.get(section)).items():
                    if key != "renderer":
                        devices[section, key] = _merged(devices.get((section, key), {}), _mapping(settings))
                        paths[section, key] = path
        except yaml.YAMLError, ValueError:
            files.not_understood(path)
    for (section, key), settings in devices.items():
        try:
            yield _profile(files, paths[section, key], section, key, settings)
        except ValueError:
            files.not_understood(paths[section, key])


def _load(text: str) -> Any:
    """Load a document. Raises ValueError if it is too large or too deep with its aliases expanded."""
    depth = 0
    for count, event in enumerate(yaml.parse(text, _LOADER)):
        depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
        if depth > _MAX_LEVELS or count > _MAX_VALUES:
            raise ValueError
    root = yaml.compose(text, _LOADER)
    # An alias can repeat a value, but may not multiply the work that the size of the file allows.
    return None if root is None else _expand(root, 0, iter(range(min(_MAX_VALUES, len(text)))))


def _expand(node: yaml.Node, depth: int, budget: Iterator[int]) -> Any:
    if depth > _MAX_LEVELS or next(budget, None) is None:
        raise ValueError
    if isinstance(node, yaml.ScalarNode):
        return node.value[:200]
    if isinstance(node, yaml.SequenceNode):
        return [_expand(item, depth + 1, budget) for item in node.value]
    mapping = {_text(_expand(key, depth + 1, budget)): _expand(value, depth + 1, budget) for key, value in node.value}
    return {**_mapping(mapping.pop("<<", None)), **mapping}


def _merged(earlier: Any, later: Any) -> Any:
    if isinstance(earlier, dict) and isinstance(later, dict):
        return earlier | {key: _merged(earlier.get(key), value) for key, value in later.items()}
    return earlier + later if isinstance(earlier, list) and isinstance(later, list) else later


def _profile(files: GuestFiles, path: str, section: str, key: str, settings: dict[str, Any]) -> Profile:
    # An address with options is a mapping with one key.
    entries = [next(iter(each), "") if isinstance(each, dict) else each for each in _list(settings.get("addresses"))]
    profile = Profile(
        path=path,
        name=key,
        key=key,
        own_mac=mac_address(_text(settings.get("macaddress"))),
        addresses=files.addresses(path, map(_text, entries)),
        uses_dhcp=any(_text(settings.get(name)).lower() in _TRUE for name in ("dhcp4", "dhcp6")),
        is_active=_text(settings.get("activation-mode")) not in ("manual", "off"),
    )
    if section == "vlans":
        profile.kind, profile.lower = "vlan", [_text(settings.get("link"))]
    elif section != "ethernets":
        profile.kind, profile.lower = "group", list(map(_text, _list(settings.get("interfaces"))))
    elif match := _mapping(settings.get("match")):
        profile.mac = mac_address(_text(match.get("macaddress")))
        profile.name = _text(settings.get("set-name")) or _text(match.get("name")) or ("" if profile.mac else "*")
        drivers = match.get("driver", "virtio_net")
        renames = "name" in match and settings.get("set-name", match["name"]) != match["name"]
        profile.needs_hardware = renames or "virtio" not in str(drivers)
    return profile


def _mapping(value: Any) -> dict[str, Any]:
    if value in (None, "", "~", "null"):
        return {}
    if not isinstance(value, dict):
        raise ValueError
    return value


def _list(value: Any) -> list[Any]:
    if value and not isinstance(value, list):
        raise ValueError
    return value or []


def _text(value: Any) -> str:
    if value is not None and not isinstance(value, str):
        raise ValueError
    return value or ""
