"""An alert about a VM names the customer of that VM, and a suspension raises none."""

from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.monitoring.alert.service import customer_of, notices_after
from girginosvm.features.tenants.suspension.commands import SuspendVm
from tests.support.alert_watch import MINUTE_S
from tests.support.replica_records import report_vm, run_vm


async def test_alert_names_the_customer_and_ends_with_a_suspension(engine, watch):
    engine.run(CreateCustomer(name="acme", email="ops@acme.io"))
    web, dns = run_vm(engine, "web", project="acme"), run_vm(engine, "dns")
    for vm in (web, dns):
        report_vm(engine, vm, "crashed")
    await watch.wait(5 * MINUTE_S)
    assert {(alert.object_name, alert.customer) for alert in watch.alerts()} == {("web", "acme"), ("dns", "")}
    assert [alert.object_name for alert in watch.alerts(filter="customer=acme")] == ["web"]
    notices = notices_after(engine.reader, 0)
    assert {notice.object_name: customer_of(engine.reader, notice) for notice in notices} == {"web": "acme", "dns": ""}
    engine.run(SuspendVm(vm=web))
    await watch.wait(5 * MINUTE_S)
    assert watch.listed() == [("vm-down", "dns")]
