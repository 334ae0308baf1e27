"""Lists what the nodes can still give to VMs with dedicated cores."""

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.parsing.units import MIB
from girginosvm.features.cluster.processor.pinning_service import free_by_node
from girginosvm.state.reader import Reader


class NumaNodeUsage(msgspec.Struct, frozen=True, kw_only=True):
    """``cpus``: processors (threads). What is free can be given to VMs of VDS plans. ``huge_pages`` have 1 GiB each,
    and are not a part of ``free_memory_mb``. ``disk_io``: how these VMs access files on the node."""

    node: str
    numa_node: int
    cpus: int
    free_cpus: int
    memory_mb: int
    free_memory_mb: int
    huge_pages: int
    free_huge_pages: int
    disk_io: str


class NumaNodes(msgspec.Struct, frozen=True):
    """By the name of their node."""

    items: list[NumaNodeUsage]


@action(
    "GET /v1/numa-nodes",
    cli="node numa",
    permission="node.read",
    summary="List the cores and huge pages that are free for VDS plans",
    response=NumaNodes,
)
class ListNumaNodes(Query, frozen=True, kw_only=True):
    """A VM of a VDS plan has to fit into one NUMA node. The first core of each host is never free."""

    def fetch(self, reader: Reader) -> NumaNodes:
        resources = free_by_node(reader)
        items = []
        for node in reader.all("SELECT id, name FROM node ORDER BY name, id"):
            capabilities, free = resources[node["id"]]
            items += [
                NumaNodeUsage(
                    node=node["name"],
                    numa_node=numa.number,
                    cpus=sum(map(len, numa.cores)),
                    free_cpus=left.cpus,
                    memory_mb=numa.memory_bytes // MIB,
                    free_memory_mb=left.memory_bytes // MIB,
                    huge_pages=numa.huge_pages,
                    free_huge_pages=left.huge_pages,
                    disk_io=capabilities.io.file_io,
                )
                for numa, left in zip(capabilities.host.numa_nodes, free, strict=True)
            ]
        return NumaNodes(items)
