"""The message catalogue: texts by code, in English, with named values.

The panel has a translation of every text under the same code. A test compares its English texts with these.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

import msgspec

_PLACEHOLDER: Final = re.compile(r"\{(\w+)\}")
MESSAGES: Final = {
    # Steps of an operation.
    "step.accepted": "accepted",
    "step.done": "done",
    "step.failed": "failed",
    "step.domain-foreign": "an unmanaged libvirt VM on the host has the ID {id}",
    "step.domain-newer": "the VM's definition on the host (generation {held}) is newer than in the cluster ({wanted})",
    "step.domain-gone": "the adopted VM no longer exists in libvirt on its host",
    "step.bridge": "waiting for bridge {bridge}",
    "step.guard": "waiting for the anti-spoofing filter of {tap}",
    "step.stop-asked": "shutdown request sent to the guest",
    "step.stops": "waiting for the guest to shut down",
    "step.paused": "waiting: libvirt has paused the VM ({why})",
    "step.full-again": "the VM was paused again because a disk is full or has failed; it is resumed shortly",
    "step.unreadable": "cannot read the VM's state from libvirt: {why}",
    "step.node-away": "waiting: node {node} is unreachable",
    "step.image-mirror": "downloading image {image} from its mirror",
    "step.image": "copying image {image} from {node}",
    "step.image-fails": "cannot copy image {image}: {why}; retrying",
    "step.again": "{why}; retrying",
    "step.task": "waiting until {kind} has ended",
    "step.image-awaited": "waiting until {node} has the image",
    "step.creating-disk": "creating the disk",
    "step.disk-on-both-nodes": "preparing the disk on both nodes",
    "step.saving-memory": "saving the memory",
    "step.import-queued": "waiting until another import on this node has copied its disks",
    "step.import-wave": "waiting until other VMs of the same host are copied",
    "step.import-trial": "booting the copy in isolation",
    "step.import-fetching": "getting the files from the node to which they were uploaded",
    "step.import-copying": "copying the disks of the source",
    "step.import-waiting": "waiting until the source is shut down and the import is finished",
    "step.import-paused": "paused: {why}",
    "step.import-guest-reading": "reading the guest's network settings",
    "step.import-guest-writing": "keeping the names of the guest's interfaces",
    "step.import-drivers": "installing virtio drivers",
    "step.restoring-live": "the VM can run; copying the rest of its disks from the backup",
    "step.restore-damaged": "the backup is damaged; the VM can run until it reads a damaged part",
    "step.restoring-older": "the backup is damaged; writing the disks of an older one",
    "step.restoring": "writing the disks of the backup",
    "step.restore-queued": "waiting until another restore on this node has ended",
    "step.cancelling": "cancelling",
    "step.customer-ending": "deleting what the customer has; protected objects and unreachable nodes delay this",
    "step.backup-queued": "waiting for a free worker, and until the VM is not being changed",
    "step.copy-queued": "waiting for the earlier copies to this destination",
    "step.copying-backup": "copying a backup of {name}; copied so far: {count}",
    "step.backup-copying": "copying the disks to {destination}",
    "step.check-waiting": "waiting for a free worker, or until other work in the repository has ended",
    "step.check-reading": "reading the backups",
    "step.check-repairing": "repairing the repository",
    "step.check-pruning": "deleting data that no backup needs",
    "step.restore-test-booting": "waiting for the guest agent of the restored guest",
    "step.target-prepares": "node {node} is preparing disks and network",
    "step.migration-queued": "waiting: node {node} is receiving other VMs",
    "step.copying": "copying disks and memory to {node}",
    "step.handover": "handing the replicated disks over to {node}",
    "step.arrived": "the VM continues on {node}",
    "step.moving-shared": "moving the VM to {node}; its disks stay where they are",
    "step.copying-stopped": "copying disks to {node}",
    "step.arrived-stopped": "the VM has arrived on {node}",
    "step.copying-disks": "copying the disks",
    "step.start-order": "start order: waiting for {vms} to be ready",
    "step.stop-order": "start order: waiting for {vms} to be off",
    "step.host-shutdown": "the host is shutting its guests down; they start again after its boot",
    "step.copy-created": "node {node} is creating the new copy",
    "step.copy-connects": "waiting for a connection between {source} and {node} on TCP port {port}",
    "step.copy-sent": "copying the disks to {node}: {percent} %",
    "step.lun-fence": "waiting until node {node} can no longer write to the LUN",
    "step.fence": "waiting until its former node can no longer write to its disks",
    "step.replica": "waiting until this node may write to the replicated disks",
    # Decisions about a failover, and why none would happen.
    "processor.low-level": "the CPU model {model} is only {level}; guests with AlmaLinux 10 need x86-64-v3 to boot",
    "processor.missing": "these nodes do not offer the CPU model {model}, and get no new VMs with it: {nodes}",
    "processor.ignored": "guests may move to nodes that lack these CPU features, and crash if they use them: "
    "{features}",
    "processor.differ": "the nodes' processors differ, so VMs with the CPU model host cannot move to all of them",
    "processor.vendors": "the processors are of several vendors ({vendors}); no running VM can move between those",
    "ha.failover": "{node} has failed; the VM starts on {standby}, which has every write",
    "ha.offered": "{node} is unreachable, and says that the VM has no network or no working guest there; the VM starts "
    "on {standby}, which has every write",
    "ha.forced": "{node} is unreachable, and a user has taken the VM from it; it starts on {standby}, which has every "
    "write",
    "ha.storage-lost": "{node} does not reach the storage pool {pools}; the VM starts on {standby}, which does",
    "ha.no-standby": "it has no standby node: no other node that reaches {pools} has been able to take that part",
    "ha.pool-lost": "{standby} does not reach the storage pool {pools}",
    "ha.old-qemu": "after a failover, the old guest could damage a disk: {why}",
    "ha.no-fence": "its disks cannot be fenced: {why}",
    "ha.may-have-network": "its guest on {node} may still have its network; switch that host off, and start the VM "
    "with all its writes: girginosvm vm recover --failover",
    "ha.no-uplink": "a network of the VM has no link on {standby}, so the VM would be cut off from it there",
    "ha.start-failed": "the VM does not start on {node} ({why}), so it moves to {standby}; move {count} of {limit}",
    "ha.disk-lost": "the copy of its disks on {node} has failed, so the VM migrates to {standby}",
    "ha.uplink-lost": "the network card below bridge {bridge} on {node} has no link, so the VM migrates to {standby}",
    "ha.online": "{node} is online, so the VM stays there",
    "ha.connected": "{node} is unreachable, but its disks are still connected: the VM keeps running there",
    "ha.may-hang": (
        "{node} is unreachable, but its disks are still connected: "
        "{standby} takes the VM over if {node} asks for no lease for {stale_after_s} s"
    ),
    "ha.waiting": "{node} is unreachable; waiting until the VM there has surely lost its network",
    "ha.disarmed": "automatic failover is off for the cluster",
    "ha.not-replicated": "no other node has a copy of its disks",
    "ha.not-wanted": "protection is off for this VM",
    "ha.soon": "the VM gets a standby node once the current changes on its node have ended",
    "ha.no-other-node": "the VM gets a standby node as soon as the cluster has another node",
    "ha.waits": "the VM waits for a standby node: {why}",
    "ha.copying": "the disks of the VM are being copied to {standby}",
    "ha.not-now": "the standby node cannot take the VM over at the moment",
    "ha.paused": "failover is paused for this VM",
    "ha.stopped": "the VM is stopped",
    "ha.hibernated": "the VM is hibernated",
    "ha.migrating": "the VM or its disks are being moved",
    "ha.standby-unreachable": "its standby node {standby} is unreachable",
    "ha.behind": "the copy on {standby} may lack its last writes",
    "ha.outdated": "the copy on {standby} may lack its last writes; repair the VM's host, or switch it off and accept "
    "the loss: girginosvm vm recover --from-replica VM --force",
    "ha.unprotected": "the VM was not protected when {node} failed, so the copy on {standby} may lack its last writes; "
    "if that host is off, run: girginosvm vm recover --from-replica VM",
    "ha.voters-absent": "the VM was not protected when {node} failed, because a witness or other voting node was away "
    "({names}), so the copy on {standby} may lack its last writes; if that host is off, run: "
    "girginosvm vm recover --from-replica VM",
    "ha.standby-booted": "{standby} has booted since the copies were last connected, so its copy may lack the last "
    "writes; start {node}, or, if that host is off, run: girginosvm vm recover --from-replica VM",
    "ha.degraded": "the copy on {node} is not up to date, so the VM depends on the one on {standby}",
    "ha.few-nodes": "too few voting nodes are online: one more failure would end the quorum",
    "ha.unsuitable": "{standby} {why}",
    "ha.no-lease": "{node} has no lease from {standby} yet; if this lasts, check the service girginosvm-guard and UDP "
    "port 1995 on both",
    "ha.problem": "{node} cannot protect the VM: {why}",
    "ha.memory": "{standby} lacks {size} of memory for the VM",
    "ha.cpu-model": "{standby} does not offer the VM's CPU model {model}",
    "ha.machine-type": "{standby} does not offer the VM's machine type {type}",
    "ha.uefi-missing": "{standby} does not have the VM's UEFI variables yet",
    "ha.uefi-upgrade": "{standby} gets the VM's UEFI variables only when all nodes are upgraded",
    "ha.uefi-postponed": "{standby} lacks the latest UEFI variables for up to a minute: the guest changes them often",
    "ha.tpm-missing": "{standby} does not have the state of the VM's TPM",
    "ha.tpm-outdated": "{standby} may lack the latest state of the TPM: {why}",
    "ha.tpm-postponed": "{standby} lacks the latest state of the TPM for up to a minute: the guest changes it often",
    "ha.uefi-outdated": "{standby} may lack the VM's latest UEFI variables: {why}",
    "ha.network-gap": "a failover waits for {dead_after_ms} ms, because node {name} did not answer for {gap_ms} ms",
    "ha.no-replacement": "the VM gets no new copy of its disks: {why}",
    "ha.no-migration": "the processor of {standby} allows no live migration of this guest",
    "ha.same-domain": "its standby node {standby} is in the same failure domain, {domain}",
    "ha.frozen": "the VM is frozen since {since}: its writes or its network wait for {standby} or a quorum",
    "ha.unknown": "this node is cut off from the cluster, and does not know what is protected or has failed over",
    "ha.no-quorum": "the cluster would have no quorum, so no VM is taken over",
    "ha.loses-standby": "it keeps running without its standby node {standby}, and is not protected",
    "ha.waits-for-quorum": "its writes and its network wait until {standby} or a quorum is back",
    "ha.no-reserve": "no memory is reserved for failovers since the upgrade; choose with girginosvm ha reserve set",
    "ha.reserve-short": "{node} lacks {size} of the memory that it should keep free for a failover",
    "ha.address": "another VM on {standby} has the same address",
    "ha.flapping": "the VM is on hold after {count} failovers within an hour",
    "ha.rate": "the limit of {count} failed nodes within a minute is reached",
    # Reasons for the feature level.
    "level.all": "all reachable and voting nodes support feature level {level}",
    "level.passed-over": "ignored, since they have been unreachable for long: {names}",
    "level.waits": "feature level {level} waits for {names}",
    "level.newest": "no node supports more than feature level {level}",
    "level.held": "an update holds feature level {level} until it is confirmed: girginosvm update status",
    "level.behind": "too old to apply changes until they are upgraded: {names}",
    "level.and": "{first}; {rest}",
    "level.name": "{name}",
    "level.more": "{names} and {count} more",
    "level.supports": "{name} (release {release} supports {level})",
    "level.unsaid": "{name} (has not reported its release)",
    "level.stranger": "{name} (a voting node that has not reported its release)",
    "level.silent-h": "{name} ({count} h)",
    "level.silent-days": "{name} ({count} days)",
    "level.supports-silent-h": "{name} (a voting node, unreachable for {count} h; its release {release} supports "
    "{level}: upgrade or drain it)",
    "level.supports-silent-days": "{name} (a voting node, unreachable for {count} days; its release {release} supports "
    "{level}: upgrade or drain it)",
    "level.unsaid-silent-h": "{name} (a voting node, unreachable for {count} h, that has not reported its release: "
    "upgrade or drain it)",
    "level.unsaid-silent-days": "{name} (a voting node, unreachable for {count} days, that has not reported its "
    "release: upgrade or drain it)",
    # Retention periods.
    "kept.days": "{count} days",
    "kept.always": "forever",
    # Result of the acceleration test.
    "acceleration.no-qemu": "QEMU for x86_64 is not installed, so KVM could not be tested.",
    "acceleration.no-device": "This host has no {device}. Enable virtualization (VT-x or AMD-V) in its "
    "firmware; if the host is a VM itself, enable nested virtualization.",
    "acceleration.unwritten": "KVM could not be tested: cannot write the disk of the test VM to {place}: {why}.",
    "acceleration.slow": "KVM is too slow to be used: a small test VM did not finish within {seconds} s, although "
    "{device} exists.",
    "acceleration.fails": "KVM does not work, although {device} exists: a test VM failed: {why}.",
    "acceleration.kvm": "KVM works: a test VM ran in {ms} ms.",
    # Errors in the fields of a request.
    "fault.missing": "required",
    "fault.empty": "must not be empty",
    "fault.short": "must have at least {count} characters, not {length}",
    "fault.long": "must have at most {count} characters, not {length}",
    "fault.few": "must have at least {count} entries, not {length}",
    "fault.many": "must have at most {count} entries, not {length}",
    "fault.low": "must be at least {bound}, not {value}",
    "fault.high": "must be at most {bound}, not {value}",
    "fault.form": "invalid value {value}; expected {wants}",
    "fault.kind": "expected {wants}, not {was}",
    "fault.wanted": "expected {wants}",
    # Expected values; the same texts as ``pattern_help`` of the fields.
    "wants.int": "a whole number",
    "wants.float": "a number",
    "wants.str": "text",
    "wants.bool": "true or false",
    "wants.array": "a list",
    "wants.object": "an object",
    "wants.null": "null",
    "wants.name": "lowercase letters, digits and hyphens, no hyphen at either end, at most 63 characters",
    "wants.image": "letters, digits and . _ -, a letter or digit at both ends, at most 63 characters",
    "wants.guest-user": "letters, digits, blanks and _ . $ -, at most 64 characters",
    "wants.hash": "64 hexadecimal digits",
    "wants.wireguard-key": "32 bytes in base64",
    "wants.upload": "32 hexadecimal digits",
    "wants.month": "a year and a month, such as 2027-01",
    "wants.verifier": "43 characters",
    "wants.email": "an e-mail address such as ada@example.org",
    "wants.port-any": "an IP address and port such as 0.0.0.0:1997",
    "wants.https": "an https URL without a path, such as https://center.example.net:1997",
    "wants.portal-url": "an https URL without a path, such as https://portal.example.net:1998",
    "wants.directory": "an https URL",
    "wants.port": "an IP address and port such as 192.0.2.1:1995 or [2001:db8::1]:1995",
    "wants.ipv4": "an IPv4 address such as 192.0.2.1",
    "wants.device": "letters, digits and _ . -, beginning with a letter, at most 15 characters",
    "wants.domain": "letters, digits and _ . : / -, beginning with a letter or digit, at most 63 characters",
    "wants.path": "an absolute path of letters, digits and . _ -, without a / at the end",
    "wants.lvm": "letters, digits and + _ . -, beginning with a letter, a digit, + or _",
    "wants.package": "the name of a package, or a pattern such as kernel*",
    "wants.cpu-feature": "the name of a CPU feature, such as avx512f",
    "wants.on-off": "on or off",
    "wants.tag": "letters, digits and _ . : -, beginning with a letter or digit, at most 40 characters",
    "wants.label": "letters, digits and _ . : -, beginning with a letter or digit, at most 63 characters",
    "wants.host": "an IP address or a DNS name",
    "wants.fingerprint": "a fingerprint such as SHA256:... with 43 characters after the colon",
    "wants.user": "the name of a user",
    "wants.key": "a public SSH key in one line, such as `ssh-ed25519 AAAA... ada@desk`",
    "wants.next": "the value `next` of an earlier answer",
}


def register_messages(kind: str, texts: Mapping[str, str]) -> None:
    """Add a feature's texts to the catalogue, as ``KIND.CODE``."""
    MESSAGES.update({f"{kind}.{code}": text for code, text in texts.items()})


def register_event_messages(texts: Mapping[str, str]) -> None:
    """Add a feature's texts of the event log, by event kind, as ``event.KIND``."""
    register_messages("event", texts)


class Message(msgspec.Struct, frozen=True):
    """A text by its code, with named values. A value may be a list of messages, which are joined by commas."""

    code: str
    values: dict[str, str | int | list[Message]] = {}

    @property
    def text(self) -> str:
        """The message in English."""
        # The code of a phrase is its template. It may come from another node, so ``str.format`` must not read it.
        template = MESSAGES.get(self.code, self.code)
        return _PLACEHOLDER.sub(lambda match: str(format_value(self.values.get(match[1], match[0]))), template)

    def __str__(self) -> str:
        return self.text


def event_text(code: str, /, **values: str | int | list[Message]) -> Message:
    """Create the message of an event. ``code`` is a key of the manifest's ``event_messages``."""
    return Message(f"event.{code}", values)


def format_value(value: str | int | list[Message]) -> str | int:
    """Return a value as it appears in an English message."""
    return ", ".join(inner.text for inner in value) if isinstance(value, list) else value


def message(code: str, /, **values: str | int | list[Message]) -> Message:
    """Create a message."""
    return Message(code, values)
