"""Compares the processors of all nodes, to help with the choice of a CPU model for the cluster."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.processor_types import HOST_MODEL, HostProcessor
from girginosvm.core.texts.messages import Message, message
from girginosvm.features.cluster.node.processors import host_level, host_processors, level_name
from girginosvm.features.cluster.processor import service
from girginosvm.features.cluster.processor.compatibility import name_features
from girginosvm.features.cluster.processor.ignored_features import ignored_features
from girginosvm.features.cluster.processor.responses import DefaultCpuModel, OfferedCpuModel
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

# AlmaLinux 10, and the other rebuilds of Enterprise Linux 10, do not boot below x86-64-v3.
_RECOMMENDED_LEVEL: Final = 3
_MAX_NAMED_NODES: Final = 5


def _hosts_by_name(db: Reader | Tx) -> dict[str, HostProcessor]:
    """Return the processor of each node by the node's name. Witnesses are left out, because they run no VMs."""
    hosts = host_processors(db)
    rows = db.all(
        "SELECT id, node.name FROM node LEFT JOIN member USING (id) WHERE witness IS NOT 1 ORDER BY node.name"
    )
    return {row["name"]: hosts[row["id"]] for row in rows if row["id"] in hosts}


def offered_models(db: Reader | Tx) -> list[OfferedCpuModel]:
    """Return the named models of all nodes, in the order of ``CpuModels``."""
    hosts, default = _hosts_by_name(db), service.default_model(db)
    offers = {node: {model.name for model in host.models} for node, host in hosts.items()}
    models = {model.name: model for host in hosts.values() for model in host.models}
    missing = {name: [node for node, offer in offers.items() if name not in offer] for name in models}
    ranked = sorted(
        models.values(), key=lambda model: (bool(missing[model.name]), -model.level, -model.feature_count, model.name)
    )
    return [
        OfferedCpuModel(
            name=model.name,
            level=level_name(model.level),
            on_all_nodes=not missing[model.name],
            missing_on=missing[model.name],
            default=model.name == default,
        )
        for model in ranked
    ]


def default_level(db: Reader | Tx) -> int:
    """Return the level of x86-64 that the default CPU model has on all nodes, or 0 if that is not known."""
    name, hosts = service.default_model(db), _hosts_by_name(db)
    if name == HOST_MODEL:
        return min((host_level(host) for host in hosts.values() if host.features), default=0)
    return min((model.level for host in hosts.values() for model in host.models if model.name == name), default=0)


def describe_default(db: Reader | Tx) -> DefaultCpuModel:
    """Return the default CPU model with all warnings about it."""
    name, hosts, level = service.default_model(db), _hosts_by_name(db), default_level(db)
    messages = _warnings(name, level, hosts)
    if ignored := ignored_features(db):
        messages.append(message("processor.ignored", features=name_features(ignored)))
    return DefaultCpuModel(
        model=name,
        level=level_name(level),
        best_common=next((model.name for model in offered_models(db) if model.on_all_nodes), ""),
        warnings=[warning.text for warning in messages],
        warnings_said=messages,
        ignored_features=ignored or msgspec.UNSET,
    )


def _warnings(name: str, level: int, hosts: dict[str, HostProcessor]) -> list[Message]:
    vendors = sorted({host.vendor for host in hosts.values()} - {""})
    kinds = {(host.vendor, host.features) for host in hosts.values() if host.features}
    missing = [node for node, host in hosts.items() if all(model.name != name for model in host.models)]
    named = ", ".join(missing[:_MAX_NAMED_NODES]) + (", ..." if len(missing) > _MAX_NAMED_NODES else "")
    conditions = (
        (0 < level < _RECOMMENDED_LEVEL, message("processor.low-level", model=name, level=level_name(level))),
        (name != HOST_MODEL and missing, message("processor.missing", model=name, nodes=named)),
        (name == HOST_MODEL and len(kinds) > max(1, len(vendors)), message("processor.differ")),
        (len(vendors) > 1, message("processor.vendors", vendors=", ".join(vendors))),
    )
    return [warning for applies, warning in conditions if applies]
