"""Answers of the REST API about processors."""

import msgspec

from girginosvm.core.texts.messages import Message


class OfferedCpuModel(msgspec.Struct, frozen=True, kw_only=True):
    """A CPU model that at least one node offers. ``level``: x86-64-v1 to x86-64-v4. ``missing_on``: the nodes that do
    not offer it. ``default``: new VMs get it."""

    name: str
    level: str
    on_all_nodes: bool
    missing_on: list[str]
    default: bool


class CpuModels(msgspec.Struct, frozen=True):
    """The CPU models: first those that all nodes offer, and among them first the one with the most features."""

    items: list[OfferedCpuModel]


class DefaultCpuModel(msgspec.Struct, frozen=True, kw_only=True):
    """``model``: that of new VMs; host is the processor of the node that starts the VM. ``best_common``: the model
    with the most features that all nodes offer; empty if there is none. ``warnings_said``: codes of ``warnings``.
    ``ignored_features``: only if guests may move to nodes that lack some features."""

    model: str
    level: str
    best_common: str
    warnings: list[str]
    warnings_said: list[Message]
    ignored_features: list[str] | msgspec.UnsetType = msgspec.UNSET


class MachineTypeFeatures(msgspec.Struct, frozen=True, kw_only=True):
    """The features that guests of some machine types have beyond those of their node, and those that they lack."""

    machine_types: list[str]
    added: list[str]
    removed: list[str]


class NodeProcessor(msgspec.Struct, frozen=True, kw_only=True):
    """What a node offers to VMs. ``level`` and ``features`` are those of the CPU model host. ``machine_types``: the
    newest first. ``differences``: the machine types that get other features. ``probe_error``: why QEMU has not told
    the features of a machine type. All are empty while the node has not ``reported`` them."""

    node: str
    reported: bool
    vendor: str = ""
    level: str = ""
    features: list[str] = []
    cpu_models: list[str] = []
    machine_types: list[str] = []
    differences: list[MachineTypeFeatures] = []
    probe_error: str = ""
