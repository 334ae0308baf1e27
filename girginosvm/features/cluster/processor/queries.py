"""Queries for the processors of nodes, and for the CPU models of the cluster."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.processors import host_level, host_processor, level_name
from girginosvm.features.cluster.processor import overview
from girginosvm.features.cluster.processor.responses import (
    CpuModels,
    DefaultCpuModel,
    MachineTypeFeatures,
    NodeProcessor,
)
from girginosvm.state.reader import Reader


@action(
    "GET /v1/cpu-models",
    cli="cpu-model list",
    permission="processor.read",
    summary="List the CPU models that the nodes offer to VMs",
    response=CpuModels,
)
class ListCpuModels(Query, frozen=True, kw_only=True):
    """Of the models that all nodes offer, the model with the most features is listed first. A VM with such a model can
    move between all nodes whose processors are of one vendor. Guests with AlmaLinux 10 need the level x86-64-v3."""

    def fetch(self, reader: Reader) -> CpuModels:
        return CpuModels(overview.offered_models(reader))


@action(
    "GET /v1/cpu-models/default",
    cli="cpu-model show",
    permission="processor.read",
    summary="Show the CPU model of new VMs",
    response=DefaultCpuModel,
)
class ShowDefaultCpuModel(Query, frozen=True, kw_only=True):
    """It also names the best model that all nodes offer, and warns if VMs cannot move between all nodes."""

    etag_rows = (("processor_default", "one"), ("ignored_cpu_feature", "one"))

    def fetch(self, reader: Reader) -> DefaultCpuModel:
        return overview.describe_default(reader)


@action(
    "GET /v1/nodes/{node}/cpu",
    cli="node cpu",
    permission="processor.read",
    summary="Show the CPU features, CPU models and machine types of a node",
    response=NodeProcessor,
)
class ShowNodeProcessor(Query, frozen=True, kw_only=True):
    """A running VM moves to the node only if it has everything that the guest was started with."""

    node: Annotated[NameOrId, field("Node.", resource="node")]

    def fetch(self, reader: Reader) -> NodeProcessor:
        name, host = nodes.node_name(reader, self.node), host_processor(reader, self.node)
        if host is None:
            return NodeProcessor(node=name, reported=False)
        return NodeProcessor(
            node=name,
            reported=True,
            vendor=host.vendor,
            level=level_name(host_level(host)),
            features=list(host.features),
            cpu_models=[model.name for model in host.models],
            machine_types=list(host.machine_types),
            differences=msgspec.convert(host.differences, list[MachineTypeFeatures], from_attributes=True),
            probe_error=host.probe_error,
        )
