"""What the lines of the checklist say, and the command for each step. The panel has the same texts by their codes."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.plurals import fill
from girginosvm.features.cluster.safeguard.catalogue import SAFEGUARDS
from girginosvm.features.monitoring.checklist.responses import ChecklistLine, LineName, LineState

TEXTS: Final = {
    "cut-off": "this node has no quorum, so the state is unknown",
    "unread": "this node could not read the checklist from its database",
    "image.none": "there is no image yet, and VMs are created from images",
    "image.pulling": "image {name} is being downloaded",
    "image.failed": "image {name} could not be downloaded",
    "image.ok": "image {name} is ready",
    "network.none": "there is no network that all nodes have set up",
    "network.nat": "VMs can use the NAT network {name}; to reach them from other computers, add a network of your own",
    "network.ok": "VMs can use the network {name}",
    "first-vm.waits": "a VM needs an image first",
    "first-vm.none": "there is no VM yet",
    "backups.low-level": "the feature level of the cluster is too low for backups; complete its upgrade",
    "backups.no-vms": "no VM needs a backup",
    "backups.no-destination": "there is no destination for backups outside the hosts",
    "backups.paused": "backup policies are paused until the restore of the center is confirmed",
    "backups.unreachable": "destination {name} does not answer, since {time}",
    "backups.refused": "destination {name} refuses access, since {time}",
    "backups.unwritable": "destination {name} refuses changes, since {time}",
    "backups.full": "destination {name} is full, since {time}",
    "backups.some-nodes": "destination {name} fails on {nodes}, since {time}",
    "backups.failed": "the last backup of {count|VM {name}|{count} VMs, such as {name},} has failed",
    "backups.no-policy": "no backup policy selects {count|VM {name}|{count} VMs, such as {name}}",
    "backups.own-disk": "{count|VM {name} has backups only on its|{count} VMs, such as {name}, have backups only on "
    "their} own host",
    "backups.unsupported": "{count|VM {name} was|{count} VMs, such as {name}, were} adopted, and cannot be backed up",
    "backups.running": "backups are being made, and {count|1 VM is|{count} VMs are} left",
    "backups.overdue": "{count|VM {name} has|{count} VMs, such as {name}, have} no recent backup",
    "backups.ok": "{count|1 VM has a recent backup outside its host|all {count} VMs have a recent backup outside "
    "their host}",
    "backups.first": "{count|VM {name} gets its|{count} VMs, such as {name}, get their} first backup in the next "
    "window",
    "backups.ok-soon": "{count|VM {name} gets its|{count} VMs, such as {name}, get their} first backup in the next "
    "window, and all others have a recent one",
    "center-backup.none": "the database of the cluster has no recent backup outside the hosts",
    "center-backup.running": "the database of the cluster is being backed up",
    "center-backup.ok": "the database of the cluster has a recent backup at {name}",
    "recovery-key.unconfirmed": (
        "no copy of the recovery key is confirmed; without a copy, backups cannot be read if the cluster is lost"
    ),
    "recovery-key.waiting": "a new key waits for its confirmation",
    "recovery-key.known": "removed nodes know the key: {names}",
    "recovery-key.ok": "a copy of the current key is confirmed",
    "restore-test.no-backup": "a restore test needs a backup outside the hosts first",
    "restore-test.none": "no backup has passed a restore test in the last {days} days",
    "restore-test.running": "a restore test is running",
    "restore-test.failed": "the last restore test of {count|VM {name}|{count} VMs, such as {name},} has failed",
    "restore-test.unconfirmed": "the backup of {name} was restored and started, but no guest agent has answered",
    "restore-test.ok": "a backup of {name} has passed a restore test in the last {days} days",
    "alerts.none": "no channel gets alerts, so you are not told of a failure",
    "alerts.rehearsal": "this cluster is a rehearsal, and sends no alerts",
    "alerts.failing": "channel {name} is failing",
    "alerts.failing.unnamed": "a channel is failing",
    "alerts.untested": "channel {name} has delivered nothing with its present settings",
    "alerts.untested.unnamed": "no channel has delivered anything with its present settings",
    "alerts.rule-off": "the rule {name} is off, so you are not told when a node fails",
    "alerts.silenced": "all alerts are silenced",
    "alerts.ok": "channel {name} has accepted its last message",
    "alerts.ok.unnamed": "a channel has accepted its last message",
    "failover.few-nodes": "failover needs three nodes, one of which can be a witness; with fewer, the VMs of a failed "
    "host stay off",
    "failover.no-vms": "no running VM needs failover",
    "failover.node-lost": "{count|VM {name} should run, but its node is|{count} VMs, such as {name}, should run, but "
    "their nodes are} unreachable",
    "failover.module": "the module ha-vm is disabled, or has no valid licence",
    "failover.unreplicated": "{count|VM {name} runs|{count} VMs, such as {name}, run} without a standby node",
    "failover.off": "automatic failover is off",
    "failover.no-spare": "too few voting nodes are online: one more failure would end the quorum",
    "failover.unprotected": "{count|VM {name} would|{count} VMs, such as {name}, would} not be taken over now",
    "failover.coming": "{count|1 VM is|{count} VMs are} being protected now; all other running VMs would restart on "
    "another node",
    "failover.ok": "{count|1 running VM|all {count} running VMs} would restart on another node",
    "second-factor.missing": "{count|1 administrator signs|{count} administrators sign} in with a password alone",
    "second-factor.provider": "only the identity provider knows whether {count|1 administrator has|{count} "
    "administrators have} a second factor",
    "second-factor.ok": "each administrator has a second factor",
    "acceptance-test.never": "the acceptance test has not run yet",
    "acceptance-test.running": "the acceptance test is running",
    "acceptance-test.after-run": "the upgrade of the hosts will end with the test",
    "acceptance-test.failed": "the cluster has failed the acceptance test",
    "acceptance-test.incomplete": "the acceptance test has no result, because some steps were not tried",
    "acceptance-test.changed": "{count|host {name} has|{count} hosts, such as {name}, have} changed since the test "
    "was passed",
    "acceptance-test.ok": "the cluster has passed the acceptance test, and its hosts have not changed since",
    "deletion-delay.off": "a deleted backup cannot be brought back",
    "key-rotation.off": "a rotated key is used before anyone has confirmed a copy of it",
    "strict-contracts.off": (
        "strict contracts are off, so the snapshots of one tenant's VM can reserve all the space of a pool"
    ),
    "default-quota.off": "new customers get no quota",
    **{f"{name}.off": safeguard.risk for name, safeguard in SAFEGUARDS.items()},
}
COMMANDS: Final = {
    "add-image": "girginosvm image pull almalinux-10",
    "add-network": "girginosvm net create --help",
    "create-vm": "girginosvm vm create web01 --image {subject}",
    "add-destination": "girginosvm backup destination create --help",
    "scan-destination": "girginosvm vm backup scan {subject}",
    "test-destination": "girginosvm backup destination test {subject}",
    "create-policy": "girginosvm backup policy create NAME --destination {subject} --all --center",
    "run-policy": "girginosvm backup policy run {subject}",
    "show-backups": "girginosvm vm backup status",
    "confirm-restore": "girginosvm cluster restored",
    "confirm-key": "girginosvm backup key show; girginosvm backup key confirm",
    "confirm-new-key": "girginosvm backup key show --id {subject}; girginosvm backup key confirm",
    "rotate-key": "girginosvm backup key rotate",
    "test-restore": "girginosvm vm backup verify {subject} --boot-test",
    "add-channel": "girginosvm alert channel create --help",
    "test-channel": "girginosvm alert channel test {subject}",
    "enable-rule": "girginosvm alert rule set {subject} --enabled",
    "end-silence": "girginosvm alert silence delete {subject}",
    "add-node": "girginosvm cluster token create",
    "show-modules": "girginosvm cluster module list",
    "protect-vms": "girginosvm ha protect {subject}",
    "arm-failover": "girginosvm ha arm",
    "show-quorum": "girginosvm status --quorum",
    "show-incident": "girginosvm status --incident",
    "show-protection": "girginosvm ha status",
    "add-second-factor": "girginosvm user list; girginosvm user totp enable --user EMAIL",
    "run-acceptance-test": "girginosvm selftest --cluster",
    "show-acceptance-test": "girginosvm cluster selftest show",
    "delay-deletions": "girginosvm backup deletion set --keep-for 7d --admin-only",
    "confirm-keys-first": "girginosvm backup key set --confirm-first",
    "make-contracts-strict": "girginosvm portal set --strict-contracts",
    "set-default-quota": "girginosvm quota set --default --vms 25 --vcpu 128 --memory 512GiB",
    "switch-on-safeguard": "girginosvm cluster safeguard set {subject} --enabled",
}


def line(
    name: LineName, state: LineState, code: str, step: str = "", subject: str = "", /, **values: str | int
) -> ChecklistLine:
    """Return a line with the text of ``code``, and with the command of ``step`` for the object ``subject``."""
    return ChecklistLine(
        name=name,
        state=state,
        says=fill(TEXTS[code], **values),
        next=COMMANDS[step].format(subject=subject) if step else "",
        code=code,
        values=values,
        step=step,
        subject=subject,
    )
