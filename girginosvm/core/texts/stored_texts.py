"""The English sentences that stand for messages in the database below feature level 3.

They never change: nodes of all releases must store the same rows, and the event log is hashed. Users read the texts in
``MESSAGES`` and in the manifests instead. If one of those that release 0.2.0 stores changes, its former text is added
here.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import MESSAGES, Message

STORED_TEXTS: Final = {
    "step.accepted": "accepted",
    "step.done": "done",
    "step.failed": "failed",
    "step.domain-foreign": "a foreign domain holds the id {id}",
    "step.domain-newer": "the host holds generation {held}, newer than {wanted} here",
    "step.domain-gone": "the adopted domain is gone from its host",
    "step.bridge": "bridge {bridge} is not ready",
    "step.guard": "the guard of {tap} is not in force",
    "step.stop-asked": "the guest was asked to shut down",
    "step.stops": "the guest is shutting down",
    "step.paused": "libvirt has paused the guest ({why}); this waits until it runs again",
    "step.full-again": "the guest was paused again because a disk was full; it is resumed in a moment",
    "step.unreadable": "libvirt does not say how the domain is: {why}",
    "step.node-away": "{node} is unreachable; this waits until it is back",
    "step.image-mirror": "image {image} is being copied from its mirror",
    "step.image": "image {image} is being copied from {node}",
    "step.image-fails": "image {image} cannot be copied yet: {why}",
    "step.again": "{why}; it is tried again",
    "ha.few-nodes": "too few voting nodes are online: one more failure would end the quorum; a witness counts",
    "ha.outdated": "the copy on {standby} may lack its last writes",
    "level.all": "every node that counts supports feature level {level}",
    "level.passed-over": "not heard of for long, and passed over: {names}",
    "level.waits": "feature level {level} waits for {names}",
    "level.newest": "no node supports more than feature level {level}",
    "level.behind": "applying nothing until upgraded: {names}",
    "level.and": "{first}; {rest}",
    "level.name": "{name}",
    "level.more": "{names} and {count} more",
    "level.supports": "{name} (release {release} supports {level})",
    "level.unsaid": "{name} (has not said which release it is)",
    "level.stranger": "{name} (votes, and has not said which release it is)",
    "level.silent-h": "{name} ({count} h)",
    "level.silent-days": "{name} ({count} days)",
    "level.supports-silent-h": (
        "{name} (release {release} supports {level}; not heard of for {count} h, but it votes: upgrade it, or drain it)"
    ),
    "level.supports-silent-days": (
        "{name} (release {release} supports {level}; not heard of for {count} days, but it votes: upgrade "
        "it, or drain it)"
    ),
    "level.unsaid-silent-h": (
        "{name} (has not said which release it is; not heard of for {count} h, but it votes: upgrade it, or drain it)"
    ),
    "level.unsaid-silent-days": (
        "{name} (has not said which release it is; not heard of for {count} days, but it votes: upgrade it, "
        "or drain it)"
    ),
    "kept.days": "{count} days",
    "kept.always": "for ever",
    "acceleration.no-qemu": "No QEMU for x86_64 is installed, so nothing could be tried.",
    "acceleration.no-device": "This host has no {device}: virtualization is off in its firmware, or not passed on.",
    "acceleration.unwritten": "A test guest could not be written to {place}: {why}.",
    "acceleration.slow": (
        "{device} is there, but a small test guest did not end within {seconds} s: it is too slow to be used."
    ),
    "acceleration.fails": "{device} is there, but a test guest could not run on it: {why}.",
    "acceleration.kvm": "A test guest ran under KVM in {ms} ms.",
    "event.user.created": "{email} may sign in as {role}",
    "event.user.password-set": "{email} has a new password",
    "event.user.disabled": "{email} may no longer sign in",
    "event.user.enabled": "{email} may sign in again",
    "event.user.unlocked": "the failed sign-ins of {email} are forgotten",
    "event.user.administrator": "{email} is an administrator with a new password",
    "event.session.opened": "{email} signed in from {address}",
    "event.session.opened.after": "{email} signed in from {address}; failed attempts before: {count}",
    "event.sign-in.locked": "{count} sign-in attempts for {email} from {address}: more are refused for 15 minutes",
    "event.sign-in.locked.unknown": (
        "{count} sign-in attempts for an unknown account from {address}: more are refused for 15 minutes"
    ),
    "event.sign-in.slowed.account": "{count} sign-in attempts for {email} from all addresses: more are slowed down",
    "event.sign-in.slowed.address": "{count} sign-in attempts from {address}: more are slowed down",
    "event.session.closed": "{email} signed out",
    "event.token.created": "token {name} as {role}",
    "event.token.revoked": "token {name} is revoked",
    "event.cluster.founded": "founded a cluster of one",
    "event.cluster.level-raised": "the cluster goes on to feature level {level}: {why}",
    "event.cluster.recovered": "goes on without {names} from entry {index} of term {term}. The proof: {proof}",
    "event.cluster.recovered.center": (
        "goes on without {names} from entry {index} of term {term}; no center until it is back: {centers}. "
        "The proof: {proof}"
    ),
    "event.cluster.recovered.rejoin": (
        "goes on without {names} from entry {index} of term {term}; to come back under another id: {others}. "
        "The proof: {proof}"
    ),
    "event.cluster.recovered.both": (
        "goes on without {names} from entry {index} of term {term}; to come back under another id: {others}; "
        "no center until it is back: {centers}. The proof: {proof}"
    ),
    "event.membership.authority.offered": "CA {generation} is offered: a member has left",
    "event.membership.authority.signs": "CA {generation} signs for the members",
    "event.membership.authority.alone": "CA {generation} is the only one that is trusted",
    "event.membership.token-revoked": "the token to join {token}, made by {by}, is revoked",
    "event.membership.token-created": "made the token {token} to join the cluster with",
    "event.membership.joined": "{name} is a member of the cluster",
    "event.membership.admitted": "{name} is let in",
    "event.membership.admitted.brings": "{name} is let in, and brings {what}",
    "event.membership.removed": "{name} is no member any more",
    "event.membership.removed.lost": "{name} is no member any more; given up with it: {names}",
    "event.membership.drained": "{name} gives its vote away",
    "event.membership.undrained": "{name} may vote again",
    "event.membership.lead.first": "{name} is to lead first",
    "event.membership.lead.last": "{name} is to lead last",
    "event.membership.lead.any": "{name} is to lead like any other",
    "event.node.added": "node {name} came up ({acceleration})",
    "event.node.away": "node {name} is not reached by the node that leads",
    "event.node.back": "node {name} is reached again",
    "event.node.cordoned": "node {name} takes no new machines",
    "event.node.uncordoned": "node {name} is no longer cordoned",
    "event.node.maintenance-begun": "node {name} is in maintenance",
    "event.node.maintenance-ended": "the maintenance of node {name} has ended",
    "event.node.located": "node {name} is in failure domain {domain}",
    "event.node.located.none": "node {name} is in no failure domain",
    "event.node.release": "{name} runs release {release}, which supports feature level {level}; it was {before}",
    "event.center.promoted": "{name} is a center at {url} ({bind})",
    "event.center.demoted": "{name} is no center any more",
    "event.pool.added": "added pool {name} at {path}",
    "event.pool.removed": "forgot pool {name}",
    "event.disk.forgotten": "forgot {path}, kept of machine {name}",
    "event.disk.deleted": "deleted {path}, kept of machine {name}",
    "event.network.added": "added network {name} on {bridge}",
    "event.network.removed": "removed network {name}",
    "event.network.problem": "network {name} is not set up on {node}: {why}",
    "event.image.pulling": "image {name} from {source}",
    "event.image.pulling.unsigned": "image {name} (unsigned) from {source}",
    "event.image.ready": "image {name} is ready",
    "event.image.ready.from": "image {name} from {source}",
    "event.image.ready.unsigned": "image {name} (unsigned) from {source}",
    "event.image.failed": "image {name}: {why}",
    "event.image.deleted": "deleted image {name}",
    "event.image.copied": "image {name} is on {node} too",
    "event.image.problem": "image {name} cannot be copied to {node} yet: {why}",
    "event.vm.created": "created machine {name} from {image}",
    "event.vm.destroying.purge": "destroy machine {name} and its disks",
    "event.vm.destroying.keep": "destroy machine {name} and keep its disks",
    "event.vm.adopted": "adopted domain {domain} as machine {name}",
    "event.vm.start-asked": "start machine {name}",
    "event.vm.stop-asked.guest": "shut down machine {name}",
    "event.vm.stop-asked.cut": "cut the power of machine {name}",
    "event.vm.reboot-asked": "reboot machine {name}",
    "event.vm.reboot-asked.reset": "reset machine {name}",
    "event.vm.request-expired": "the old request to {what} VM {name} was withdrawn",
    "event.vm.brought": "machine {name} came with its node",
    "event.vm.problem": "machine {name}: {why}",
    "event.vm.destroyed": "machine {name} is gone",
    "event.vm.stray.unknown": "domain {domain} on {node} ({power}) carries our mark, and the cluster does not have it",
    "event.vm.stray.elsewhere": (
        "domain {domain} on {node} ({power}) is machine {name}, which the cluster has on {other}"
    ),
    "event.vm.running": "machine {name} is running: {reason}",
    "event.vm.paused": "machine {name} is paused: {reason}",
    "event.vm.stopped": "machine {name} is stopped: {reason}",
    "event.vm.crashed": "machine {name} is crashed: {reason}",
    "event.vm.gone": "machine {name} is gone: {reason}",
    "event.vm.unknown": "machine {name} is unknown: {reason}",
    "event.vm.running.bare": "machine {name} is running: ",
    "event.vm.paused.bare": "machine {name} is paused: ",
    "event.vm.stopped.bare": "machine {name} is stopped: ",
    "event.vm.crashed.bare": "machine {name} is crashed: ",
    "event.vm.gone.bare": "machine {name} is gone: ",
    "event.vm.unknown.bare": "machine {name} is unknown: ",
    "event.operation.given-up": "gave up {kind} of {name}",
    "event.operation.pruned": "{count} operations that ended long ago were taken out",
    "event.event.retention": (
        "events are kept {events}, operations that ended {operations}; before: {events_before} and {operations_before}"
    ),
    "event.event.pruned": "{count} events up to {until} were taken out because of their age",
    "event.command.refused": "refused: {why}",
}


def stored_template(code: str) -> str:
    """Return the stored wording of a message, with placeholders."""
    return STORED_TEXTS.get(code) or MESSAGES[code]


def as_sentence(message: Message) -> str:
    """Return a message in its stored wording. The phrase of an error has only one wording, its English text."""
    if message.code not in MESSAGES:
        return message.text
    values = {
        name: ", ".join(map(as_sentence, value)) if isinstance(value, list) else value
        for name, value in message.values.items()
    }
    return stored_template(message.code).format(**values)
