"""A feature is registered in one place: everything in its manifest takes effect without a change elsewhere."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import pytest

from girginosvm.cli.generate_command_table import command_table
from girginosvm.core import access
from girginosvm.core.access import Role, is_allowed
from girginosvm.core.action import Command, action
from girginosvm.core.feature_levels import validate_levels
from girginosvm.core.fields import field
from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Feature, Registry, SchemaChange
from girginosvm.core.texts import messages, sentence_parser
from girginosvm.daemon.agent.controllers import ControllerManager, feature_reconcilers
from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.tx import Tx
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import add_node

REMAINING_NODE = "11111111-1111-4111-8111-111111111111"
OTHER_NODE = "22222222-2222-4222-8222-222222222222"


@action(
    "POST /v1/labels",
    cli="label set",
    permission="label.create",
    summary="Label a node",
    audit="label node {node}",
    response=dict[str, str],
)
class SetLabel(Command, frozen=True, kw_only=True):
    """Store a label for a node."""

    node: Annotated[str, field("Node.")]
    text: Annotated[str, field("Label.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        tx.insert("node_label", node=self.node, text=self.text)
        tx.event("label.set", "label", self.node, f"labelled {self.text}")
        return {}


class LabelReconciler:
    """Counts its rounds."""

    name = "label"
    watched_tables = ("node_label",)
    resync_s = 60.0

    def __init__(self, context: Any) -> None:
        self.context = context
        self.started = asyncio.Event()

    async def reconcile(self, queue: WorkQueue) -> float | None:
        self.started.set()
        return None


def sample_feature(**changes: Any) -> Feature:
    return Feature(
        **{
            "name": "label",
            "actions": (SetLabel,),
            "schema": (
                SchemaChange(
                    1, "CREATE TABLE node_label (node TEXT PRIMARY KEY, text TEXT NOT NULL) STRICT, WITHOUT ROWID;\n"
                ),
            ),
            "admin_permissions": ("label.create",),
            "event_messages": {"label.set": "labelled {text}"},
            "holdings": (Holding("node_label", node=Delete()),),
            "reconcilers": lambda context: (LabelReconciler(context),),
            **changes,
        }
    )


def test_commands_of_all_features_have_valid_levels() -> None:
    """The processes do not check them at each start."""
    errors = {name: list(validate_levels(command, REGISTRY.level)) for name, command in REGISTRY.commands.items()}
    assert {name: error for name, error in errors.items() if error} == {}


def registry_with(feature: Feature, *, level: int = REGISTRY.level) -> Registry:
    return Registry((*REGISTRY.features, feature), level=level)


@pytest.fixture(autouse=True)
def restore_registrations() -> Iterator[None]:
    """A registry registers event texts and permissions for the whole process. Other tests must not see the sample's."""
    saved = [(registered, dict(registered)) for registered in (messages.MESSAGES, access._ADMIN_ONLY)]
    yield
    for registered, before in saved:
        registered.clear()
        registered.update(before)
    sentence_parser._patterns.cache_clear()


@pytest.fixture
def engine() -> Iterator[Engine]:
    engine = Engine(registry_with(sample_feature()))
    engine.furnish()
    yield engine
    engine.close()


def remove_other_node(engine: Engine) -> None:
    for number, node in enumerate((REMAINING_NODE, OTHER_NODE), 1):
        engine.run(
            ReportMember(
                member=node, name=f"n{number}", address=f"192.0.2.{number}:1995", api=f"192.0.2.{number}:1996"
            ),
            node=node,
        )
    engine.run(RemoveMember(member=OTHER_NODE, lost=True))


def test_removing_a_node_deletes_its_rows(engine: Engine) -> None:
    add_node(engine, OTHER_NODE)
    for node in (NODE, OTHER_NODE):
        engine.run(SetLabel(node=node, text="rack"))
    remove_other_node(engine)
    assert engine.rows("SELECT node FROM node_label") == [{"node": NODE}]


def test_removing_a_node_skips_tables_of_a_higher_feature_level() -> None:
    higher = REGISTRY.level + 1
    migration = SchemaChange(1, "CREATE TABLE node_label (node TEXT PRIMARY KEY) STRICT;\n", level=higher)
    engine = Engine(registry_with(sample_feature(schema=(migration,)), level=higher), level=REGISTRY.level)
    engine.furnish()
    add_node(engine, OTHER_NODE)
    remove_other_node(engine)
    assert engine.rows("SELECT id FROM node") == [{"id": NODE}]
    engine.close()


def test_event_text_is_parsed_into_a_message(engine: Engine) -> None:
    engine.run(SetLabel(node=NODE, text="rack"))
    event = next(event for event in ListEvents().fetch(engine.reader).items if event.kind == "label.set")
    assert event.text_said is not None
    assert (event.text_said.code, event.text_said.values) == ("event.label.set", {"text": "rack"})


def test_permission_is_limited_to_administrators() -> None:
    registry_with(sample_feature())
    assert [role for role in Role if is_allowed(role, "label.create")] == [Role.ADMIN]


def test_unknown_admin_permission_is_refused() -> None:
    with pytest.raises(TypeError, match=r"no action needs the permission label\.crate"):
        registry_with(sample_feature(admin_permissions=("label.crate",)))


def test_command_line_gets_the_command() -> None:
    commands, _ = command_table(registry_with(sample_feature()))
    assert "label set" in {command["name"] for command in commands}


async def test_reconciler_starts_in_its_phase(engine: Engine, tmp_path: Path) -> None:
    context = ReconcilerHarness(engine, tmp_path).context
    registry = Registry((sample_feature(),))
    assert feature_reconcilers(registry, context, without_quorum=True) == ()
    (reconciler,) = feature_reconcilers(registry, context, without_quorum=False)
    assert isinstance(reconciler, LabelReconciler)
    assert reconciler.context is context
    manager = ControllerManager(Logger(level="error"))
    async with asyncio.TaskGroup() as group:
        manager.start(group, (reconciler,))
        async with asyncio.timeout(5):
            await reconciler.started.wait()
        manager.stop()


def test_agent_gets_each_reconciler_once(engine: Engine, tmp_path: Path) -> None:
    context = ReconcilerHarness(engine, tmp_path).context
    phases = [
        [reconciler.name for reconciler in feature_reconcilers(REGISTRY, context, without_quorum=phase)]
        for phase in (True, False)
    ]
    assert phases == [
        [
            *("network", "dhcp"),
            *("vm", "metrics", "firewall", "ipam", "arpguard", "replica", "leases", "selftest"),
            "lost_devices",
            *("vm_backup", "backup-destinations", "backup_snapshots"),
            *("center_backup", "daily-center-backup", "archive-presence"),
            *("update-coordinator", "update", "update-catch-up"),
            *("former_host", "start_order"),
            "shared_pool",
            *("shared_disks", "shared_disks"),  # a failover hurries both
            *("network-change", "encryption"),
            *("pool_encryption", "lun_access"),
        ],
        [
            "node",
            "storage",
            "disk_expiry",
            "image",
            "iso_files",
            "standby-snapshot",
            "schedule",
            "migration",
            "evacuation",
            "return_end",
            "ha",
            "failed-starts",
            "pinning",
            "processor",
            "batch-restores",
            "uefi",
            "tpm",
            "drill",
            "warm_standby",
            "failback",
            "host_shutdown",
            "liveness",
            "guest_probe",
            *("reprotection", "protection_wish"),
            "replication-address",
            "disk-change",
            "clone-move",
            "destination_space",
            "destination_contacts",
            "waiting-copies",
            "vm_restore",
            "backup_check",
            "backup_policy",
            "restore_test_schedule",
            "restore_test",
            "backup_purge",
            "backup_copy",
            "vm_export",
            "converter",
            "import-turns",
            "storage_health",
            "alert",
            "alert-load",
            "usage",
            "cluster_selftest",
            "second-site",
            "customer_end",
            "availability",
            *("balance-plan", "balance-move", "balance-level"),
            "shared_standby",
            "pool_disks",
            "host_packages",
            *("host-run-coordinator", "host-run"),
            "passthrough",
            "boot_wait",
            "stranded-backup-work",
            "vm-records",
            "lun_pool",
        ],
    ]


def test_no_request_has_two_handlers() -> None:
    """The later one would silently replace the other, which may be a check that keeps a VM from running twice."""
    counts = Counter(kind for feature in REGISTRY.features for kind in feature.handlers())
    assert [kind for kind, count in counts.items() if count > 1] == []
