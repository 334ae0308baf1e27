"""Shows which moves of a maintenance a node would start, without running its reconcilers."""

from girginosvm.core.action import Command
from girginosvm.features.vm.migration.automatic.plan import choose, count_migrations
from girginosvm.features.vm.migration.evacuation import wanted_moves
from girginosvm.state.reader import Reader


def next_moves(reader: Reader, node: str) -> tuple[Command, ...]:
    choice = choose(reader, wanted_moves(reader, node), taken_slots=count_migrations(reader, node))
    return tuple(move.command for move in choice.moves)
