"""The texts that placement messages have in the database, by code.

They never change: nodes of all releases must store the same rows. Users read the texts in ``messages.MESSAGES``.
"""

from __future__ import annotations

from typing import Final

_SHARE_NOW: Final = "{share} % of its memory is booked with it"
_SHARE_THEN: Final = "{share} % of its memory would be booked"
_GROUP_TEXTS: Final = {
    "": "",
    "-node": "machines of group {group} on it: {count}, and ",
    "-domain": "machines of group {group} in domain {domain}: {count}, and ",
}
STORED_MESSAGES: Final = {
    "elsewhere": "is not the node that was asked for",
    "location": "is not in location {location}",
    "more-outside-location": "other nodes outside the location: {count}",
    "rule-on": "is not among the nodes of the placement rule {rule}",
    "rule-not-on": "is excluded by the placement rule {rule}",
    "rule-apart": "has another VM of the placement rule {rule}, or is its standby node",
    "rule-together": "would separate the VMs of the placement rule {rule}",
    "rule-broken": "is suitable, but breaks the placement rule {rule}",
    "companion": "cannot run VM {name}, which a placement rule keeps with this one",
    "companion-memory": "has too little memory to take VM {name} as well, which a placement rule keeps with this one",
    "companion-space": "has too little space to take VM {name} as well, which a placement rule keeps with this one",
    "companion-copy": "has no copy of the disks of VM {name}, which a placement rule keeps with this one",
    "more-rule-forbids": "other nodes that placement rules exclude: {count}",
    "closed": "{why}",
    "cordoned": "is cordoned",
    "cordoned-why": "is cordoned: {why}",
    "maintenance": "is in maintenance",
    "maintenance-why": "is in maintenance: {why}",
    "drained": "is being drained",
    "drained-why": "is being drained: {why}",
    "shutting-down": "is shutting down",
    "kvm-lost": "has lost KVM, and does not emulate VMs",
    "witness": "is a witness and runs no machines",
    "joining": "is still joining",
    "gone": "is no member any more",
    "away-s": "has not been reached for {count} s",
    "away-min": "has not been reached for {count} min",
    "away-h": "has not been reached for {count} h",
    "silent-min": "has not been heard of for {count} min",
    "silent-h": "has not been heard of for {count} h",
    "firmware": "has no {firmware} firmware",
    "secure-boot": "has no UEFI firmware with the keys for Secure Boot",
    "tpm": "cannot emulate a TPM: swtpm is not installed",
    "cpu-model": "does not offer the CPU model {model}",
    "machine-type": "does not offer the machine type {type}",
    "cpu-acceleration": "runs VMs with {has}, but the guest was started with {needs}",
    "cpu-unknown": "has not reported its processor yet; try again in a moment",
    "cpu-vendor": "has a processor of {has}, but the guest was started on one of {needs}",
    "cpu-features": "lacks CPU features that the guest was started with: {features}",
    "more-cpu-incompatible": "other nodes with an unsuitable processor or QEMU: {count}",
    "cores": "has too few free processors on one NUMA node: {free} free, {asked} requested",
    "numa-memory": "has too little memory on a NUMA node with enough processors: {free} free, {asked} requested",
    "huge-pages": "has too few huge pages on a NUMA node with enough processors: {free} free, {asked} requested",
    "more-numa-node-full": "other nodes without a NUMA node that is large enough: {count}",
    "host-device": "has no free device {mapping}",
    "more-host-device-short": "other nodes without a free device: {count}",
    "network-faulty": "cannot set up network {network}: {why}",
    "network-no-link": "has no link in network {network}",
    "address-taken": "has another VM with the address {address}",
    "same-id": "has an unmanaged VM with the same ID",
    "more-foreign-twice": "other nodes with an unmanaged VM of the same ID: {count}",
    "network-elsewhere": "does not have network {network}",
    "more-network-unavailable": "other nodes without the network: {count}",
    "pool-unknown": "has not shown pool {pool} yet",
    "pool-faulty": "cannot use pool {pool}: {why}",
    "iso-missing": "does not have the ISO image {image} yet",
    "memory": "has {free} of memory free, {asked} asked",
    "memory-reserved": "has too little memory: {free} free beside {reserved} reserved for failovers, {asked} requested",
    "pool-full": "has pool {pool} with {left} left above its reserve of {reserve}, {asked} asked",
    "group": "has {names} of the anti-affinity group {group}",
    "group-more": "has {names} and {more} more of the anti-affinity group {group}",
    "group-standby": "is the standby node of {name} of anti-affinity group {group}",
    "adopted": "had it when it was adopted",
    "brought": "brought it into the cluster",
    "left": "has the VM now",
    "busy": "is suitable, too, but its load is high",
    "more-fit": "more nodes that could take it: {count}",
    "more-elsewhere": "more nodes that are not the one that was asked for: {count}",
    "more-node-cordoned": "more nodes that take no new machines: {count}",
    "more-node-unheard": "more nodes that are not heard of: {count}",
    "more-firmware-missing": "more nodes without that firmware: {count}",
    "more-pool-unknown": "more nodes that have not shown the pool yet: {count}",
    "more-pool-faulty": "more nodes with a faulty pool: {count}",
    "more-memory-short": "more nodes that are short of memory: {count}",
    "more-pool-full": "more nodes that are short of room in the pool: {count}",
    "more-group-apart": "more nodes with a machine of the group: {count}",
} | {
    f"{code}{suffix}": f"{text}: {group}{share}"
    for code, text, share in (
        ("could", "could take it", _SHARE_THEN),
        ("asked", "was asked for", _SHARE_NOW),
        ("only", "is the only one that can take it", _SHARE_NOW),
        ("best", "is the best of {of} that can take it", _SHARE_NOW),
    )
    for suffix, group in _GROUP_TEXTS.items()
}
