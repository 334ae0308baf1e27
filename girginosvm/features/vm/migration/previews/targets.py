"""Lists the nodes to which a VM could migrate now, and why it does not fit on the others."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef, field
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.migration.planning.target_choice import group_members, migration_request
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader


class MigrationTarget(msgspec.Struct, frozen=True, kw_only=True):
    """A node other than that of the VM. ``code`` is empty if it can take the VM. Otherwise ``text`` says why it cannot,
    and ``word`` and ``values`` are the code and the values of that message, for translation."""

    id: str
    name: str
    code: str
    text: str
    word: str
    values: dict[str, str | int]


class MigrationTargets(msgspec.Struct, frozen=True):
    """The nodes that can take the VM come first, beginning with the one that the cluster would choose."""

    items: list[MigrationTarget]


@action(
    "GET /v1/vms/{vm}/migration-targets",
    permission="vm.read",
    summary="List the nodes to which a VM could migrate",
    response=MigrationTargets,
)
class ListMigrationTargets(Query, frozen=True, kw_only=True):
    """This list reserves nothing, so a migration checks its target again. A VM that cannot move to any node, such as an
    adopted one, gets the error that its migration would get."""

    vm: VmRef
    pool: Annotated[
        str, field("Storage pool for all disks; empty: each keeps its pool.", resource="pool", max_length=63)
    ] = ""

    def fetch(self, reader: Reader) -> MigrationTargets:
        row = get_vm(reader, self.vm, allow_deleting=False)
        request = migration_request(reader, row, pool=self.pool)
        needs = space_needed(reader, row, target=request.node, pool=self.pool)
        request, pools = with_space(reader, request, needs)
        result = nodes.preview_placement(reader, request, pools, group_members(reader, row))
        return MigrationTargets(
            [
                MigrationTarget(
                    id=node.node,
                    name=node.name,
                    code=node.code,
                    text=node.text,
                    word=node.message_code,
                    values=node.values,
                )
                for node in result.candidates
                if node.node != row.node
            ]
        )
