"""The cluster itself: its first start, its key and feature level, and the recovery after most voters are lost."""

from typing import Final

from girginosvm.core.registry import Feature
from girginosvm.features.administration.cluster import backfills, commands, quorum_loss, responses, schema
from girginosvm.state.schema_changes import SchemaStep

MANIFEST: Final = Feature(
    name="cluster",
    actions=(
        commands.InitCluster,
        commands.StoreKeyFingerprint,
        commands.RaiseFeatureLevel,
        backfills.ContinueBackfill,
        commands.RecordRecovery,
        commands.RecoverCluster,
        quorum_loss.ReportQuorumLoss,
    ),
    schema=schema.CHANGES,
    schema_names={SchemaStep: "Step", responses.LostMember: "GivenUp"},
    # A recovery decides which nodes form the cluster.
    admin_permissions=("cluster.recover",),
    event_messages={
        "cluster.founded": "the cluster was created",
        "cluster.level-raised": "the cluster's feature level was raised to {level}: {why}",
        "cluster.quorum-lost": "the cluster had no quorum from {since} to {until}, as node {name} has seen",
        "cluster.quorum-lost.earlier": (
            "the cluster had no quorum from {since} or earlier to {until}, as node {name} has seen since its start. "
            "The last change before was at {last_change}"
        ),
        "cluster.recovered": (
            "the cluster was recovered without {names}, from log entry {index} of term {term}. Reason: {proof}"
        ),
        "cluster.recovered.center": (
            "the cluster was recovered without {names}, from log entry {index} of term {term}. Centers that are closed "
            "until their hosts return: {centers}. Reason: {proof}"
        ),
        "cluster.recovered.rejoin": (
            "the cluster was recovered without {names}, from log entry {index} of term {term}. Nodes that have to join "
            "again: {others}. Reason: {proof}"
        ),
        "cluster.recovered.both": (
            "the cluster was recovered without {names}, from log entry {index} of term {term}. Nodes that have to join "
            "again: {others}. Centers that are closed until their hosts return: {centers}. Reason: {proof}"
        ),
    },
)
