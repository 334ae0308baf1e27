"""What the network sees of a fake host, and what a power loss removes there."""

from __future__ import annotations


def forget_network(state):
    """Remove what only the kernel had: routes, rules, leases, and the bridges that girginosvm has created."""
    for name in ("routing", "guards", "taps", "leases"):
        state.section(name).clear()
    for standby in state.section("warm_standbys").values():  # their taps end with their QEMU
        standby["power"] = "stopped"
    bridges = state.section("bridges")
    for name in [name for name, bridge in bridges.items() if bridge.get("ours")]:
        del bridges[name]


def answered_addresses(state, frame_filter):
    """Return the routed addresses for which the host has a proxy entry, and whose answers no rule drops."""
    addresses = (
        text.partition("/")[0]
        for network in state.section("routing").get("networks", ())
        if network["kind"] == "routed"
        for endpoint in network["endpoints"]
        if not endpoint["node"]
        for text in endpoint["addresses"]
    )
    return set(filter(frame_filter.passes_frames, addresses))


def open_taps(state, frame_filter, vm):
    """Return the taps through which the guest of a VM reaches the network, if it runs on this host."""
    record = state.section("domains").get(vm)
    nics = record["live"]["nics"] if record and record["power"] == "running" else ()
    return {nic["tap"] for nic in nics if frame_filter.passes_frames(nic["tap"])}
