"""Warns about networks without a network card, with two VLAN tags or with a failed test, below commands' answers."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.cli.client import Client
from girginosvm.cli.commands import Invocation
from girginosvm.cli.errors import CliError

_MAX_NAMES: Final = 10
_ADVICE: Final = {
    "silent": "silent: check the link (girginosvm node interface list), and that the switch carries the network.",
    "too-small": "too-small: set the required MTU on the network cards of both hosts and on their switch ports.",
}


def warnings_for(invocation: Invocation, answer: dict[str, Any], client: Client) -> list[str]:
    """Return the lines for `node interface list`, `net test`, or for a command that has created or shown networks."""
    if invocation.command["name"] == "net test":
        return _explain_test(answer)
    if invocation.command["name"] == "node network":
        return _describe(answer, None)
    if answer.get("kind", "bridge") != "bridge":
        return []
    try:
        devices = client.get("/v1/network-devices").value
    except CliError:  # an older release
        return []
    name = answer.get("name") or invocation.values.get("name")
    return _describe(devices, {name} if name else None)


def _explain_test(answer: dict[str, Any]) -> list[str]:
    results = {item["result"] for item in answer["items"]}
    lines = [text for result, text in _ADVICE.items() if result in results]
    if answer["unknown"]:
        lines.append(f"These nodes could not be asked: {_names(answer['unknown'])}.")
    elif not results:
        lines.append("Nothing was tested: the network has neither a gateway nor a second node.")
    return lines


def _describe(devices: dict[str, Any], networks: set[str] | None) -> list[str]:
    nodes: dict[tuple[str, str], list[str]] = {}
    for each in devices["without_card"]:
        if networks is None or each["network"] in networks:
            nodes.setdefault((each["network"], each["bridge"]), []).append(each["node"])
    lines = [
        f"Warning: bridge {bridge} has no network card on {_names(names)}, so the VMs of network {network} reach "
        "nothing outside their host."
        for (network, bridge), names in nodes.items()
    ]
    if lines:
        usable = sorted({item["name"] for item in devices["items"] if item["kind"] == "bridge" and item["ports"]})
        choice = f", or use a bridge that has one: {_names(usable)}" if usable else ""
        lines.append(f"Add a card to the bridge on each host{choice}. See girginosvm node interface list.")
    lines += _describe_two_tags(devices, networks)
    if devices["unknown"]:
        lines.append(f"The cards and bridges of these nodes are unknown: {_names(devices['unknown'])}.")
    return lines


def _describe_two_tags(devices: dict[str, Any], networks: set[str] | None) -> list[str]:
    nodes: dict[str, list[str]] = {}
    for each in devices.get("two_tags", ()):  # an older release lacks it
        if networks is None or each["network"] in networks:
            nodes.setdefault(each["network"], []).append(each["node"])
    lines = [
        f"Warning: on {_names(names)}, the VLAN of network {network} is inside of the host's own VLAN, so its frames "
        "have two tags."
        for network, names in nodes.items()
    ]
    advice = (
        "For one tag, let the switch carry the VLAN, and run: girginosvm cluster safeguard set vlan-trunk --enabled"
    )
    return [*lines, advice] if lines else []


def _names(names: list[str]) -> str:
    return ", ".join(names[:_MAX_NAMES]) + (f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else "")
