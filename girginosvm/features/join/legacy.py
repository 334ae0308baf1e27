"""What the admission of a node does differently below feature level 3."""


def never(*_: object) -> bool:
    """No VM is left out of the search for conflicts."""
    return False
