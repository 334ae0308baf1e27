"""A database with the customers acme and beta, for tests of what belongs to whom."""

from __future__ import annotations

from typing import Any

from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.queries import ShowVm
from tests.support.feature_engine import Engine
from tests.support.log_recorder import LogRecorder


class CustomerCluster(LogRecorder):
    """One node with an image. Below level 3 it has no customers."""

    def __init__(self, *, level: int = 3) -> None:
        super().__init__(Engine(level=level))
        self.image = self.engine.furnish()
        if level > 2:
            self.acme, self.beta = self.add_customer("acme"), self.add_customer("beta")

    def add_customer(self, name: str, **fields: Any) -> str:
        return str(self.run(CreateCustomer(name=name, email=f"ops@{name}.io", **fields))["id"])

    def creation(self, name: str, project: str = "acme", **fields: Any) -> CreateVm:
        ids = {"image": self.image, "network": self.id("network", "default"), "pool": self.id("pool", "default")}
        return CreateVm(name=name, project=project, memory_mb=64, **(ids | fields))

    def add_vm(self, name: str, project: str = "acme", **fields: Any) -> str:
        """Create a VM, and report that it is in its desired state."""
        vm = str(self.run(self.creation(name, project, **fields))["vm"])
        self.report(vm, "running" if fields.get("start", True) else "stopped")
        return vm

    def report(self, vm: str, state: str, **fields: Any) -> None:
        self.report_vm(vm, state, observed_generation=self.row(vm)["generation"], **fields)

    def row(self, vm: str) -> dict[str, Any]:
        return self.engine.rows("SELECT * FROM vm WHERE id = ?", vm)[0]

    def show(self, vm: str) -> Any:
        return ShowVm(vm=vm).fetch(self.engine.reader)
