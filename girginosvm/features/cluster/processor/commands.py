"""Commands that set the default CPU model and the ignored features, and the report of a node's processor."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.host.processor_types import HOST_MODEL, HostProcessor
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor import service
from girginosvm.features.cluster.processor.compatibility import lost_features, name_features
from girginosvm.features.cluster.processor.ignored_features import ignored_features
from girginosvm.features.cluster.processor.overview import describe_default
from girginosvm.features.cluster.processor.responses import DefaultCpuModel
from girginosvm.state.tx import Tx

_FeatureName = Annotated[
    str, field("", pattern=r"^[a-z0-9][a-z0-9_.-]{0,39}$", pattern_help="the name of a CPU feature, such as avx512f")
]


def _set_default(tx: Tx, model: str) -> DefaultCpuModel:
    if model != service.default_model(tx):
        tx.execute("UPDATE processor_default SET cpu_model = ? WHERE one = 1", (model,))
        tx.event("processor.default-set", "cluster", "", event_text("processor.default-set", model=model))
    return describe_default(tx)


@action(
    "POST /v1/cpu-models/default",
    cli="cpu-model set",
    permission="processor.set",
    summary="Set the CPU model of new VMs",
    audit="set the CPU model of new VMs to {cpu_model}",
    response=DefaultCpuModel,
    levels=(3,),
    positionals=("cpu_model",),
    examples=("girginosvm cluster cpu-model set Skylake-Server-v5",),
)
class SetDefaultCpuModel(Command, frozen=True, kw_only=True):
    """With a model that all nodes offer, VMs can move between hosts of different generations. Existing VMs keep their
    model; `vm set --cpu-model default` gives the new model to an existing VM."""

    cpu_model: Annotated[service.QemuName, field("CPU model, as `node list --cpu-models` shows it, or host.")]

    def apply(self, tx: Tx) -> DefaultCpuModel:
        return _set_default(tx, service.find_model(tx, self.cpu_model))


@action(
    "DELETE /v1/cpu-models/default",
    cli="cpu-model reset",
    permission="processor.set",
    summary="Give new VMs the processor of their host again",
    audit="reset the CPU model of new VMs",
    response=DefaultCpuModel,
    levels=(3,),
)
class ResetDefaultCpuModel(Command, frozen=True, kw_only=True):
    """New VMs get the CPU model host, as in a new cluster. Existing VMs keep their model."""

    def apply(self, tx: Tx) -> DefaultCpuModel:
        return _set_default(tx, HOST_MODEL)


@action(
    "POST /v1/cpu-models/default/ignored-features",
    cli="cpu-model ignore",
    permission="processor.override",
    summary="Let guests move to nodes that lack some of their CPU features",
    audit="set the ignored CPU features",
    response=DefaultCpuModel,
    levels=(5,),
    examples=(
        "girginosvm cluster cpu-model set --ignore-feature mpx,pku",
        'girginosvm cluster cpu-model set --ignore-feature ""',
    ),
)
class IgnoreCpuFeatures(Command, frozen=True, kw_only=True):
    """The setting applies to every migration, including those of a maintenance or an upgrade of hosts, and for saved
    memory. A guest that uses such a feature crashes on a node that lacks it. `vm migrate --ignore-cpu-features` is for
    a single VM."""

    features: Annotated[
        tuple[_FeatureName, ...],
        field(
            'CPU features to ignore, as a refused migration names them. They replace the present list; "": none.',
            max_length=200,
            flag="feature",
            separated=True,
            unique=True,
        ),
    ]

    def apply(self, tx: Tx) -> DefaultCpuModel:
        names = sorted(set(self.features))
        if names != ignored_features(tx):
            tx.execute("DELETE FROM ignored_cpu_feature")
            for name in names:
                tx.insert("ignored_cpu_feature", name=name)
            if names:
                text = event_text("processor.features-ignored", features=", ".join(names))
                tx.event("processor.features-ignored", "cluster", "", text)
            else:
                tx.event("processor.features-compared", "cluster", "", event_text("processor.features-compared"))
        return describe_default(tx)


@action(
    "POST /v1/nodes/processor",
    permission="processor.report",
    summary="Report the processor and the machine types of a node",
    audit="report the processor of node {node}",
    response=dict[str, str],
    levels=(3, 5),
)
class ReportProcessor(Command, frozen=True, kw_only=True):
    """Each node reports this for itself after a change. It is too long to be a part of the heartbeat."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    processor: Annotated[HostProcessor, field("What the host offers to guests.")]
    sequence: ReportNumber = 0

    def needs_version(self) -> int:
        return 2 if self.processor.differences or self.processor.probe_error else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        name, before = nodes.get_node(tx, self.node).name, host_processor(tx, self.node)
        nodes.reject_stale_report(tx, self.node, "processor", self.sequence)
        encoded = msgspec.json.encode(self.processor).decode()
        tx.execute("INSERT OR REPLACE INTO node_processor VALUES (?, ?)", (self.node, encoded))
        # An update of microcode or kernel can take features away. VMs that left before it then cannot return.
        if before and (lost := lost_features(before, self.processor)):
            text = event_text("processor.features-lost", name=name, features=name_features(lost))
            tx.event("processor.features-lost", "node", self.node, text)
        return {"node": self.node}
