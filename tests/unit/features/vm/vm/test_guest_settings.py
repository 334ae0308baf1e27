"""What the seeds of clones contain, and what `doctor` says about name servers: the real reconciler on a fake host."""

import yaml

from girginosvm.daemon.diagnostics.host_facts import compare_with_host
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.node_checks import check_networks
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.repair.cloud_init import SetUserData
from girginosvm.features.vm.repair.network_reset import ResetNetwork
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm import options
from girginosvm.hypervisor.cloud_init_iso import read_iso
from tests.support.node_records import create_vm
from tests.unit.features.vm.vm.on_host.test_reconciler import finished_state, harness
from tests.unit.features.vm.vm.test_tasks import do
from tests.unit.hypervisor.test_boot_hooks import parts

__all__ = ["harness"]


async def test_clone_has_its_own_host_name_until_it_gets_its_own_user_data(harness):
    def last_host_name(vm):
        texts = parts(read_iso(harness.context.seed_path(vm)))
        return "copy" if len(texts) == 3 and '"hostname": "copy"' in texts[-1] else "from the user-data"

    user_data = "#cloud-config\nhostname: chosen\n"
    source = create_vm(harness.engine, "web", user_data=user_data)
    harness.trigger()
    await harness.wait_for(lambda: finished_state(harness, source), "the source")
    assert await do(harness, CloneVm(vm=source["vm"], name="copy")) == "done"
    clone = harness.row("SELECT id FROM vm WHERE name = 'copy'")["id"]
    assert (last_host_name(source["vm"]), last_host_name(clone)) == ("from the user-data", "copy")
    assert await do(harness, RebuildVm(vm=clone, confirm=True)) == "done"
    assert last_host_name(clone) == "copy"
    harness.run(SetUserData(vm=clone, user_data=user_data))
    assert await do(harness, RebuildVm(vm=clone, confirm=True)) == "done"
    assert last_host_name(clone) == "from the user-data"


async def test_vm_whose_network_was_reset_by_0_2_0_keeps_that_seed_until_its_next_reset(harness, monkeypatch):
    created = create_vm(harness.engine, "web", user_data="#cloud-config\nruncmd: [date]\n", start=False)
    vm, path = created["vm"], harness.context.seed_path(created["vm"])
    harness.trigger()
    await harness.wait_for(lambda: finished_state(harness, created), "the VM")
    with monkeypatch.context() as patch:  # as at feature level 2
        patch.setattr(options, "options_after", lambda _, later=options.options_after: later(2))
        assert await do(harness, ResetNetwork(vm=vm)) == "done"
    files = read_iso(path)
    assert "vendor-data" not in files
    assert yaml.safe_load(files["user-data"]) == {
        "cloud_init_modules": ["growpart", "resizefs"],
        "cloud_config_modules": [],
        "cloud_final_modules": [],
    }
    assert await do(harness, ResetNetwork(vm=vm)) == "done"
    assert "runcmd: [date]" in parts(read_iso(path))[1]


async def test_doctor_names_a_network_with_ipv6_only_whose_guests_get_no_name_server(harness, monkeypatch):
    harness.run(AddNetwork(name="six", bridge="br-a", kind="routed", cidr6="2001:db8:1::/64"))
    harness.run(AddNetwork(name="own", bridge="br-b", kind="routed", cidr6="2001:db8:2::/64", dns=("2001:db8::53",)))
    assert await networks_without_dns(harness) == ()
    monkeypatch.setattr(harness.host.facts, "name_servers", lambda: ("192.0.2.53",))
    assert await networks_without_dns(harness) == ("six",)


async def networks_without_dns(harness):
    found, _ = await compare_with_host(harness.context)
    results = await harness.context.read(lambda db: check_networks(Situation(db, harness.context.node, 0, found)))
    return tuple(result.values["name"] for result in results if result.code == "network.no-dns")
