"""What the shutdown of a host does differently below feature level 3."""

from girginosvm.state.reader import Reader


def takes_part_in_failover(reader: Reader, node: str) -> bool:
    """Return False, so that all guests shut down in place."""
    return False
