"""The runs, steps and objects of the acceptance test as records, and the functions that load and store them."""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

# ``cleaning``: all steps have ended, and the cluster deletes what is left. ``incomplete``: no step has failed, but the
# run was cancelled or has postponed one.
RunState = Literal["running", "cleaning", "passed", "failed", "incomplete"]
# A step is ``left-out`` if it does not apply to this cluster, and ``postponed`` if it could not be tried this time.
StepState = Literal["running", "passed", "failed", "left-out", "postponed"]
StepKind = Literal[
    "node",
    "ports",
    "mtu",
    "create",
    "console",
    "flush",
    "snapshot",
    "migration",
    "replication",
    "handover",
    "resize",
    "network",
    "backup",
    "restore",
    "uefi",
    "delete",
    "selinux",
]
ObjectKind = Literal["vm", "network", "image", "repository"]
NAME_PREFIX: Final = "selftest-"
VERSIONS: Final = ("os", "kernel", "qemu", "libvirt", "release")
# Subjects that are not objects of users: the networks between the nodes, and the test's own VPC.
CLUSTER_NETWORK, REPLICATION_NETWORK, OWN_VPC = OWN_SUBJECTS = ("(cluster)", "(replication)", "(VPC)")
_Name = Annotated[str, msgspec.Meta(max_length=300)]
_HOSTS_SQL: Final = """SELECT id, name, os, kernel, qemu, libvirt,
  ifnull((SELECT release FROM node_release WHERE node = id), '') AS release
FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY name"""


class HostVersions(Record, frozen=True, kw_only=True):
    """A node that can run VMs, with the versions of its software."""

    id: str
    name: str
    os: str
    kernel: str
    qemu: str
    libvirt: str
    release: str


class Setup(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a run was started with. Its VMs are in ``home_vpc``, except those that test a network; ``tested_vpc`` stands
    for the VPCs of users. ``private_words`` has what replaces each name in a report. A run that ends the upgrade
    ``host_run`` may have ``only_steps``."""

    hosts: list[HostVersions]
    named_networks: tuple[str, ...]
    project: str
    image: str
    home_vpc: str
    tested_vpc: str
    private_words: dict[str, str]
    host_run: str = ""
    only_steps: tuple[StepKind, ...] = ()

    def has_step(self, kind: StepKind) -> bool:
        """Whether the run tries steps of this kind."""
        return not self.only_steps or kind in self.only_steps


class Run(Record, frozen=True, kw_only=True, rename={"setup_json": "setup"}):
    """A run of the test. ``changed_ms`` is when it got its state."""

    id: str
    state: RunState
    started_ms: int
    changed_ms: int
    setup_json: str

    @property
    def setup(self) -> Setup:
        """What it was started with."""
        return msgspec.json.decode(self.setup_json, type=Setup)

    @property
    def has_ended(self) -> bool:
        """Whether it has its result."""
        return self.state not in ("running", "cleaning")


class Step(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a node has tried with the pool, network or destination ``subject``, and with the node ``peer``."""

    kind: StepKind
    state: StepState
    subject: _Name = ""
    peer: _Name = ""
    says: Message | None = None
    advice: Message | None = None
    denials: Annotated[tuple[_Name, ...], msgspec.Meta(max_length=20)] = ()


class StoredStep(Record, frozen=True, kw_only=True, rename={"step_json": "step"}):
    """A step with its place. ``node`` is empty for one of the whole cluster."""

    node: str
    n: int
    step_json: str

    @property
    def step(self) -> Step:
        """The step itself."""
        return msgspec.json.decode(self.step_json, type=Step)


class OwnObject(Record, frozen=True, kw_only=True):
    """Something that a run has created. A repository has the ID of its VM, and ``node`` writes it."""

    id: str
    kind: ObjectKind
    run: str
    name: str
    node: str = ""
    destination: str = ""


def present_hosts(db: Database) -> list[HostVersions]:
    """Return the nodes that can run VMs, by name. This is the order of the ring."""
    return db.load(HostVersions, _HOSTS_SQL)


def project_name(run: str) -> str:
    """Return the name of the project of a run. The names of its objects begin with it."""
    return f"{NAME_PREFIX}{run[:8]}"


def last_run(db: Database) -> Run | None:
    """Return the newest run, or None."""
    return db.load_one(Run, "SELECT * FROM selftest_run ORDER BY created_index DESC, id LIMIT 1")


def last_pass(db: Database) -> Run | None:
    """Return the newest run that has passed, or None."""
    return db.load_one(Run, "SELECT * FROM selftest_run WHERE state = 'passed' ORDER BY created_index DESC, id LIMIT 1")


def has_part(db: Database, run: str, node: str) -> bool:
    """Whether a node has steps to do in this run."""
    sql = "SELECT 1 FROM selftest_part, selftest_run WHERE node = ? AND id = ? AND state = 'running'"
    return db.one(sql, (node, run)) is not None


def has_begun(db: Database, run: str, node: str) -> bool:
    """Whether a node has reported a step of this run."""
    return db.one("SELECT 1 FROM selftest_step WHERE run = ? AND node = ? LIMIT 1", (run, node)) is not None


def steps_of(db: Database, run: str) -> list[StoredStep]:
    """Return the steps of a run, those of each node in their order."""
    return db.load(StoredStep, "SELECT * FROM selftest_step WHERE run = ? ORDER BY node, n", (run,))


def is_own_vm(db: Database, vm: str) -> bool:
    """Whether the acceptance test has created a VM."""
    return db.one("SELECT 1 FROM selftest_object WHERE id = ? AND kind = 'vm'", (vm,)) is not None


def store_step(tx: Tx, run: str, node: str, number: int, step: Step) -> None:
    """Store a step in place of the one with this number."""
    text = msgspec.json.encode(step, order="deterministic").decode()
    tx.execute("INSERT OR REPLACE INTO selftest_step VALUES (?, ?, ?, ?, ?)", (run, node, number, step.state, text))


def store_object(tx: Tx, own: OwnObject) -> None:
    """Record that a run has created something in this log entry."""
    tx.insert("selftest_object", **msgspec.structs.asdict(own))
