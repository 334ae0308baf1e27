"""The commands that switch the encryption between nodes, and the report of each node."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, SafetyCheckFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import shorten
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.encryption import switch
from girginosvm.features.network.encryption.records import load_setting, participants
from girginosvm.features.shared.host_turns import require_no_run_at_work
from girginosvm.state.tx import Tx

_MAX_VALUE_LENGTH: Final = 300
PublicKey = Annotated[
    str,
    field(
        "Public key of WireGuard; empty: none.",
        max_length=44,
        pattern=r"^([A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=)?$",
        pattern_help="32 bytes in base64",
    ),
]


@action(
    "POST /v1/cluster/encryption/on",
    cli="cluster encryption on",
    permission="cluster.encrypt",
    summary="Encrypt replicated disks, VPCs and forwarded ports between the nodes",
    audit="switch the encryption between nodes on",
    response=dict[str, str],
    status=202,
    levels=(4,),
    examples=("girginosvm cluster encryption set --enabled",),
)
class EnableEncryption(Command, frozen=True, kw_only=True):
    """The nodes set up WireGuard (UDP ports 7789 and 7790) and test it. If a test fails, nothing changes. Otherwise the
    nodes drop unencrypted packets of these kinds from then on. No guest stops; a replicated VM may be unprotected for a
    few seconds.
    """

    def apply(self, tx: Tx) -> dict[str, str]:
        require_no_run_at_work(tx)
        is_on = load_setting(tx).phase == "on"
        if absent := [node.name for node in participants(tx) if node.is_unresponsive and node.id != tx.node]:
            raise Conflict(
                "encryption-blocked",
                phrase("the tunnels to these unreachable nodes cannot be tested: {names}", names=", ".join(absent)),
                hint=phrase("bring them back or remove them, and repeat the command"),
            )
        if not is_on and (reason := switch.obstacle(tx)):
            hint = phrase(
                "switching the encryption may disconnect the VM's disk copies for a moment; wait until the "
                "problem is over"
            )
            raise SafetyCheckFailed("encryption-blocked", reason, hint=hint)
        tx.event("cluster.encryption-on-asked", "cluster", "", event_text("cluster.encryption-on-asked"))
        return {"operation": switch.begin(tx, "on" if is_on else "testing")}


@action(
    "POST /v1/cluster/encryption/off",
    cli="cluster encryption off",
    permission="cluster.encrypt",
    summary="Send replicated disks, VPCs and forwarded ports between the nodes in clear text",
    audit="switch the encryption between nodes off",
    response=dict[str, str],
    status=202,
    levels=(4,),
    examples=("girginosvm cluster encryption set --no-enabled",),
)
class DisableEncryption(Command, frozen=True, kw_only=True):
    """The nodes delete their tunnels and keys; an unreachable one does so when it returns. No guest stops; a
    replicated VM may be unprotected for a few seconds."""

    force: Annotated[bool, field("Skip the safety checks. A replicated VM may then pause or fail over.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        if not self.force:
            require_no_run_at_work(tx)
        if load_setting(tx).phase == "on" and not self.force and (reason := switch.obstacle(tx)):
            hint = phrase("wait until the problem is over; with --force, the VM may pause or fail over")
            raise SafetyCheckFailed("encryption-blocked", reason, hint=hint)
        tx.event("cluster.encryption-off-asked", "cluster", "", event_text("cluster.encryption-off-asked"))
        return {"operation": switch.begin(tx, "off")}


@action(
    "POST /v1/nodes/{node}/encryption",
    permission="cluster.report",
    summary="Report the public keys of a node, and its part in a switch of the encryption",
    audit="report the encryption of node {node}",
    response=dict[str, str],
    levels=(4,),
)
class ReportEncryption(Command, frozen=True, kw_only=True):
    """A report about an earlier generation has no effect. The answer has the phase after the report."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    generation: Annotated[int, field("Generation of the setting that the node has read.", ge=0)]
    cluster_key: PublicKey = ""
    replication_key: PublicKey = ""
    is_done: Annotated[bool, field("The node has carried this generation out.")] = False
    problem: Annotated[Message | None, field("Why it cannot do that.")] = None

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        setting, name = load_setting(tx), nodes.get_node(tx, self.node).name
        if self.generation == setting.generation:
            self._store(tx)
            if self.problem and setting.deadline_ms:
                switch.fail(tx, phrase("node {name}: {why}", name=name, why=shorten(self.problem, _MAX_VALUE_LENGTH)))
            switch.advance(tx)
        return {"phase": load_setting(tx).phase}

    def _store(self, tx: Tx) -> None:
        keys = (self.cluster_key.strip(), self.replication_key.strip())
        for other in participants(tx):  # WireGuard would take two nodes with one key for one peer
            if other.id != self.node and any(key and key in keys for key in (other.cluster_key, other.replication_key)):
                raise Conflict(
                    "encryption-failed", phrase("node {name} has the same key of WireGuard", name=other.name)
                )
        values = (self.node, *keys, self.generation * self.is_done)
        tx.execute("INSERT OR REPLACE INTO encryption_node VALUES (?, ?, ?, ?)", values)
