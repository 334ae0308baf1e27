"""What the features below ``vm`` may know of a VM. They cannot import its record, which has these fields and more."""

from typing import Protocol


class VmView(Protocol):
    """The identity, the node and the size of a VM."""

    @property
    def id(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def node(self) -> str: ...
    @property
    def vcpu(self) -> int: ...
    @property
    def memory_bytes(self) -> int: ...
