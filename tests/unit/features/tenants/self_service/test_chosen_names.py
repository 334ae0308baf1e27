"""A name that a tenant chooses is never taken for one of the operator's."""

from __future__ import annotations

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Conflict
from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.queries import find_id
from tests.support.self_service import Hosting


@pytest.mark.parametrize(("query", "kind"), [(ListEvents, "vm.stop-asked"), (ListOperations, "vm.stop")])
async def test_history_tells_a_tenant_from_a_user_of_the_provider(hosting: Hosting, query, kind: str) -> None:
    """An owner can invite any address, also that of the administrator."""
    name = "admin@local"
    hosting.run(StopVm(vm=hosting.foreign["vm-id"]), actor=Actor("session", "u", name, Role.ADMIN))
    await hosting.portal.tenant(hosting.acme, email=name).send("POST", "/v1/vms/acme-vm/stop", {"force": True})

    def actors(condition: str) -> list[tuple[str, str, str]]:
        items = query(filter=f"kind={kind},{condition}").fetch(hosting.engine.reader).items
        return [(item.actor, item.actor_kind, item.actor_customer) for item in items]

    assert actors(f"actor={name}") == [(name, "user", "")]
    for condition in (f"actor=acme/{name}", "actor_customer=acme", "search~acme/admin"):
        assert actors(condition) == [(f"acme/{name}", "tenant", "acme")]


async def test_bare_name_means_the_vm_of_the_operator_and_its_backups(hosting: Hosting) -> None:
    reader = hosting.engine.reader
    sold = hosting.add_vm("ldap", "acme")
    hosting.back_up(sold)
    assert find_id(reader, "ldap") == sold
    assert [backup.vm for backup in ListVmBackups(vm="ldap").fetch(reader).items] == [sold]
    hosting.add_vm("ldap", "beta")
    with pytest.raises(Conflict, match="acme/ldap, beta/ldap"):
        find_id(reader, "ldap")
    own = hosting.add_vm("ldap", "default")
    hosting.back_up(own)
    for name, vm in (("ldap", own), ("acme/ldap", sold)):
        assert find_id(reader, name) == vm
        assert [backup.vm for backup in ListVmBackups(vm=name).fetch(reader).items] == [vm]
    hosting.add_vm("ldap", "test")
    with pytest.raises(Conflict, match=r"default/ldap, test/ldap$"):
        find_id(reader, "ldap")
