"""What the network sees of a fake host."""

from __future__ import annotations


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
