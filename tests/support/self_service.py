"""Two customers that each have every kind of object, on a node whose name no tenant may learn."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import GIB
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.customer.commands import ChangeCustomer
from girginosvm.features.access.portal.commands import EnablePortal
from girginosvm.features.access.ssh_key.commands import SaveSshKey
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_backup.reports import BeginVmBackup, CompleteBackup, ReportVmBackup
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.network.ipam.port_forward_commands import AddForward
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.tenants.port_offer.commands import SetPortOffer
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.tenants.self_service.ownership import stored_vpc_name
from girginosvm.features.tenants.tenant.session_commands import RecordTenantToken
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import ADMIN, FACTS, NODE
from tests.support.tenant_api import ORIGIN, Portal, TenantClient, serve_tenants

NODE_NAME = "secret-host"
DESTINATION_NAME = "secret-store"
OPERATOR = replace(ADMIN, name="secret-operator")
BILLING = Actor("token", "t", "shop", Role.BILLING)
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ada@desk"


class Hosting(CustomerCluster):
    """``ada`` is an owner of acme, and ``bob`` one of beta. ``own`` has the names and IDs of acme, ``foreign`` those of
    beta, by kind. Each of these names begins with that of the customer."""

    ada: TenantClient
    bob: TenantClient
    portal: Portal

    def furnish(self, portal: Portal) -> None:
        self.portal = portal
        self.run(ReportNode(node=NODE, name=NODE_NAME, facts=FACTS))
        self.run(EnablePortal(public_url=ORIGIN))
        settings = DestinationSettings(kind="local", path="/mnt/vms")
        self.destination = self.run(StoreDestination(name=DESTINATION_NAME, settings=settings))["destination"]
        self.run(AddOffers(destinations=(self.destination,)))
        self.ada, self.own = self._furnish_customer("acme", self.acme, 1)
        self.bob, self.foreign = self._furnish_customer("beta", self.beta, 2)
        self.vm = self.own["vm-id"]

    def _furnish_customer(self, name: str, customer: str, number: int) -> tuple[TenantClient, dict[str, str]]:
        names = {
            kind: f"{name}-{kind}" for kind in ("vm", "plan", "image", "iso", "network", "vpc", "snapshot", "token")
        }
        self.run(ChangeCustomer(customer=customer, self_service=True))
        self.run(AddPlan(name=names["plan"], vcpu=1, memory_mb=64, disk_gb=2))
        self.run(AddNetwork(name=names["network"], bridge=f"br{number}", cidr=f"198.18.{number}.0/24"))
        ids = {
            "image": self._add_image(names["image"], f"{number}" * 64, iso=False),
            "iso": self._add_image(names["iso"], f"{number + 2}" * 64, iso=True),
            "network": self.id("network", names["network"]),
            "project": self.id("project", name),
            "customer": customer,
        }
        offers = {"plans": (names["plan"],), "images": (ids["image"], ids["iso"]), "networks": (ids["network"],)}
        self.run(AddOffers(customer=customer, **offers))
        stored_vpc = stored_vpc_name(names["vpc"], customer)
        ids["vpc"] = self.run(CreateVpc(name=stored_vpc, cidr="10.9.0.0/24", project=name))["network"]
        vm = ids["vm"] = self.add_vm(names["vm"], name, image=ids["image"], network=ids["network"], plan=names["plan"])
        self.report(vm, "running", agent=True)
        operation = self.run(CreateSnapshot(vm=vm, name=names["snapshot"]))["operation"]
        self.finish_task(vm, consistency="crash", allocated_bytes=0)
        ids["snapshot"] = self.id("snapshot", names["snapshot"])
        client = self.portal.tenant(customer, email=f"{name}-user@example.org")
        ids["user"] = client.user
        token = {"customer": customer, "user": client.user, "role": "owner", "secret_hash": f"{number}" * 64}
        self.run(RecordTenantToken(name=names["token"], **token))
        ids["token"] = self.id("tenant_token", names["token"])
        return client, {
            **names,
            **{f"{kind}-id": value for kind, value in ids.items()},
            "project": name,
            "user": f"{name}-user@example.org",
            "operation": operation,
            "session": self.engine.rows("SELECT id FROM tenant_session WHERE user = ?", client.user)[0]["id"],
            "backup": self.back_up(vm),
            "stored-vpc": stored_vpc,
            "vm-path": f"{name}/{names['vm']}",
            "address": self.engine.rows("SELECT address FROM vm_nic WHERE vm = ?", vm)[0]["address"],
        }

    def add_forwards_and_keys(self) -> None:
        """Give each customer a VM behind NAT with a forward of its own, and a saved SSH key. This needs level 4."""
        self.run(SetPortOffer(first_port=10000, last_port=10999, per_vm=10, address="nat.example.net"))
        for names, client, port in ((self.own, self.ada, 10001), (self.foreign, self.bob, 10902)):
            name, customer = names["project"], names["customer-id"]
            actor, vm = self.actor_of(client, customer), self.add_vm(f"{name}-nat", name)
            forward = self.run(AddForward(vm=vm, port=port), actor=actor)
            saving = SaveSshKey(customer=customer, name=f"{name}-key", public_key=SSH_KEY, fingerprint="SHA256:a")
            names |= {"nat-vm": f"{name}-nat", "forward": forward["name"], "forward-id": forward["forward"]}
            names |= {"key": saving.name, "key-id": self.run(saving, actor=actor)["key"]}

    def _add_image(self, name: str, sha256: str, *, iso: bool) -> str:
        sizes = {"size_bytes": 1, "virtual_bytes": GIB}
        record = RecordImage(
            name=name, node=NODE, source="upload", sha256=sha256, format="raw", iso=iso, state="ready", **sizes
        )
        return str(self.run(record)["image"])

    def finish_task(self, vm: str, **result: Any) -> None:
        """Report that the node has done the task of a VM."""
        (row,) = self.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
        for reported in (None, result):
            self.run(ReportTask(vm=vm, node=NODE, task=row["created_index"], result=reported))
        self.report(vm, "running", agent=True)

    def back_up(self, vm: str) -> str:
        """Make a complete backup of a VM, and return its ID."""
        backup = self.run(RunVmBackup(vm=vm, destination=self.destination))["backup"]
        self.run(BeginVmBackup(vm=vm, node=NODE, backup=backup))
        place = {"cluster": "c", "repository": f"c/vm/{vm}", "key": "k", "snapshot": backup.replace("-", "") * 2}
        spec = load_spec(self.engine.reader, get_vm(self.engine.reader, vm))
        result = CompleteBackup(id=backup, taken_at_ms=self.engine.now_ms, consistency="frozen", spec=spec, **place)
        self.run(ReportVmBackup(vm=vm, node=NODE, backup=backup, result=result))
        return str(backup)

    def secrets_in(self, text: str) -> list[str]:
        """Return the words in a text that ada must not read: about beta, the node, the pool and the operator."""
        about_provider = (NODE_NAME, f'"{NODE}"', self.id("pool", "default"), "/var/lib", "/mnt", OPERATOR.name)
        words = ("beta", *self.foreign.values(), DESTINATION_NAME, self.destination, "girginosvm ", *about_provider)
        return [word for word in words if word in text]

    def run(self, command: Command, **options: Any) -> Any:
        return super().run(command, **{"actor": OPERATOR, **options})

    def refusal(self, command: Command, **options: Any) -> str:
        """Apply a command, and return the code of its error, or an empty string."""
        try:
            self.run(command, **options)
        except Problem as problem:
            return problem.code
        return ""

    def actor_of(self, client: TenantClient, customer: str) -> Actor:
        """Return the actor with which the commands of a tenant are applied."""
        return Tenant(customer=customer, user=client.user, name="tenant@example.org", role=TenantRole.OWNER).actor

    async def get(self, path: str) -> Any:
        """Return the body of a successful answer to ada."""
        answer = await self.ada.send("GET", path)
        assert answer.status == 200, answer.text
        return answer.json


@asynccontextmanager
async def serve_hosting(root: Path, level: int = 3) -> AsyncIterator[Hosting]:
    """Serve the tenant routes for the two customers during the block."""
    hosting = Hosting(level=level)
    try:
        async with serve_tenants(hosting.engine, root) as portal:
            hosting.furnish(portal)
            yield hosting
    finally:
        hosting.engine.close()
