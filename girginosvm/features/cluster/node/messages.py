"""Messages that explain the result of placement for one node. Pure.

Each is the end of a sentence that begins with the node, such as "node h2 is cordoned". The panel has translations, as
``placed.CODE``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

import msgspec

from girginosvm.core.texts.messages import Message, register_messages
from girginosvm.features.cluster.node.stored_messages import STORED_MESSAGES

_SHARE_NOW: Final = "{share} % of its memory is provisioned, this VM included"
_SHARE_THEN: Final = "{share} % of its memory would be provisioned"
_GROUP_TEXTS: Final = {
    "": "",
    "-node": "VMs of anti-affinity group {group} on it: {count}, ",
    "-domain": "VMs of anti-affinity group {group} in failure domain {domain}: {count}, ",
}
MESSAGES: Final = {
    "elsewhere": "is not the target",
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
    "drained": "is drained",
    "drained-why": "is drained: {why}",
    "shutting-down": "is shutting down",
    "kvm-lost": "has lost KVM, and does not emulate VMs",
    "witness": "is a witness and runs no VMs",
    "joining": "is still joining",
    "gone": "is no longer a member of the cluster",
    "away-s": "has been unreachable for {count} s",
    "away-min": "has been unreachable for {count} min",
    "away-h": "has been unreachable for {count} h",
    "silent-min": "has sent no report for {count} min",
    "silent-h": "has sent no report for {count} h",
    "firmware": "has no {firmware} firmware",
    "secure-boot": "has no UEFI firmware with the keys for Secure Boot",
    "tpm": "cannot emulate a TPM: swtpm is not installed",
    "platform": "runs {has}, but the VM's node runs {needs}, and their machine types differ",
    "drbd-version": "has DRBD {has}, but the VM's node has DRBD {needs}",
    "more-platform-differs": "other nodes with another operating system or DRBD: {count}",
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
    "pool-unknown": "has not reported storage pool {pool} yet",
    "pool-faulty": "cannot use storage pool {pool}: {why}",
    "iso-missing": "does not have the ISO image {image} yet",
    "memory": "has too little memory: {free} free, {asked} requested",
    "memory-reserved": "has too little memory: {free} free beside {reserved} reserved for failovers, {asked} requested",
    "pool-full": "has too little space in storage pool {pool}: {left} free above its reserve of {reserve}, {asked} "
    "requested",
    "group": "already has {names} of anti-affinity group {group}",
    "group-more": "already has {names} and {more} more VMs of anti-affinity group {group}",
    "group-standby": "is the standby node of {name} of anti-affinity group {group}",
    "adopted": "had the VM when it was adopted",
    "brought": "joined the cluster with this VM",
    "left": "has the VM now",
    "busy": "is suitable, too, but its load is high",
    # Counts of the nodes beyond the first ones. These are whole sentences.
    "more-fit": "other suitable nodes: {count}",
    "more-elsewhere": "other nodes that are not the target: {count}",
    "more-node-cordoned": "other nodes that get no new VMs: {count}",
    "more-node-unheard": "other unreachable nodes: {count}",
    "more-firmware-missing": "other nodes without this firmware: {count}",
    "more-pool-unknown": "other nodes that have not reported the storage pool yet: {count}",
    "more-pool-faulty": "other nodes that cannot use the storage pool: {count}",
    "more-memory-short": "other nodes with too little memory: {count}",
    "more-pool-full": "other nodes with too little space in the storage pool: {count}",
    "more-group-apart": "other nodes with a VM of the anti-affinity group: {count}",
} | {
    f"{code}{suffix}": f"{text}: {group}{share}"
    for code, text, share in (
        ("could", "is suitable, too", _SHARE_THEN),
        ("asked", "was set as the target", _SHARE_NOW),  # by a user, or by balancing, a failback or a drill
        ("only", "is the only suitable node", _SHARE_NOW),
        ("best", "is the best of {of} suitable nodes", _SHARE_NOW),
    )
    for suffix, group in _GROUP_TEXTS.items()
}

register_messages("placed", MESSAGES)
_WITH_CORDON_NOTE: Final = ("cordoned-why", "maintenance-why", "drained-why")
_CORDON_NOTE: Final = re.compile(f"({'|'.join(MESSAGES[code.removesuffix('-why')] for code in _WITH_CORDON_NOTE)}): ")


class PlacementMessage(msgspec.Struct, frozen=True):
    """A message by its code, with its values. Numbers stay numbers, so that the panel can format them."""

    code: str
    values: dict[str, str | int] = {}

    @property
    def text(self) -> str:
        """In English."""
        return MESSAGES[self.code].format(**self.values)

    @property
    def message(self) -> Message:
        """The same as a part of an error."""
        return Message(f"placed.{self.code}", {**self.values})

    @property
    def stored_text(self) -> str:
        """The text as it is written into the database."""
        return STORED_MESSAGES[self.code].format(**self.values)


def without_cordon_note(reason: PlacementMessage) -> PlacementMessage:
    """Return a reason without the words of the administrator who has closed the node. They are not meant for teams."""
    return PlacementMessage(reason.code.removesuffix("-why")) if reason.code in _WITH_CORDON_NOTE else reason


def without_cordon_notes(text: str, said: Message | None) -> tuple[str, Message | None]:
    """Return an error without those words. In a mere text their end is not known, so all that follows is cut off."""
    if not (found := _CORDON_NOTE.search(text)):
        return text, said
    if said is None or _CORDON_NOTE.search((said := _without_notes(said)).text):
        return text[: found.end(1)], None
    return said.text, said


def _without_notes(said: Message) -> Message:
    if said.code.removeprefix("placed.") in _WITH_CORDON_NOTE:
        return Message(said.code.removesuffix("-why"))
    inner = {name: list(map(_without_notes, each)) for name, each in said.values.items() if isinstance(each, list)}
    return Message(said.code, {**said.values, **inner})


def shown_text(stored_text: str, code: str, values: Mapping[str, str | int]) -> str:
    """The English text of a stored message for users; the stored text if a newer release has stored it."""
    return MESSAGES[code].format(**values) if code in MESSAGES else stored_text
