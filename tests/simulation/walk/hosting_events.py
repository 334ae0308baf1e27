"""What happens in the year of a hosting company. Each event books in the ledger what it has ordered or caused.

An event raises ``Unsuitable`` if nothing in the company suits it. It leaves all hosts on, and nothing suspended.
"""

from __future__ import annotations

import asyncio

from girginosvm.core.host.host_types import PowerState
from tests.simulation.walk.hosting_ledger import DAY_MS, HOUR_MS, PLANS, Billed, Service

MAX_SERVICES, MAX_CUSTOMERS = 7, 4


class Unsuitable(Exception):
    """The event cannot happen now, and has changed nothing."""


def _choose(company, condition):
    suitable = list(filter(condition, company.services))
    if not suitable:
        raise Unsuitable
    return company.random.choice(suitable)


def _with_service(condition=lambda company, service: True):
    """Make an event of a function that gets a service which meets the condition."""

    def decorate(function):
        async def event(company):
            service = _choose(company, lambda each: condition(company, each))
            await function(company, service)

        event.__name__ = function.__name__
        return event

    return decorate


def _is_up(company, service):
    return company.is_up(service)


async def _hours_pass(company):
    await company.pass_time(company.random.randrange(HOUR_MS, 9 * HOUR_MS))


def _blame(company, services, cause):
    """Book the cause for which those of these services go down that are up, and return them."""
    concerned = list(filter(company.is_up, services))
    for service in concerned:
        service.cause = cause
    return concerned


async def sign_up(company):
    if len(company.customers) == MAX_CUSTOMERS or len(company.services) == MAX_SERVICES:
        raise Unsuitable
    name = f"client{len(company.customers) + len(company.former_customers):03}x"
    answer = await company.send("CreateCustomer", name=name, email=f"ops@{name}.example", external_id=f"{name}-id")
    company.customers[answer["id"]] = name
    await order(company, answer["id"])


async def order(company, customer=""):
    # The only customer leaves room for a second one, without whom no VM can change its owner.
    if len(company.services) >= MAX_SERVICES - (len(company.customers) == 1) or not company.customers:
        raise Unsuitable
    customer, plan = customer or company.random.choice(sorted(company.customers)), company.random.choice(list(PLANS))
    name = f"server{len(company.services) + len(company.ledger.former_services):03}x"
    fields = {"project": company.customers[customer], "plan": plan, "image": "linux", "network": "public"}
    answer = await company.send("CreateVm", name=name, external_id=f"{name}-id", **fields)
    service = Service(answer["vm"], name, customer, plan, company.world.wall_ms(), PLANS[plan].disk_gb, {customer})
    company.ledger.services[name] = service
    await company.finish(answer)


@_with_service(lambda company, service: company.is_up(service) and not service.is_protected)
async def protect(company, service):
    if sum(each.is_protected for each in company.services) == 2:
        raise Unsuitable
    service.cause, service.is_protected = "maintenance", True
    await company.operate("PrepareVm", vm=service.id)
    await _until_protected(company)


async def _until_protected(company):
    def is_protected(service):
        return company.cluster.engine.rows("SELECT 1 FROM replica_set WHERE vm = ? AND protected", service.id)

    await company.until(
        lambda: all(is_protected(each) for each in company.services if each.is_protected and company.is_up(each))
    )


@_with_service()
async def change_plan(company, service):
    """The guest gets its new size only with a later reboot."""
    service.plan = next(name for name in PLANS if name != service.plan)
    await company.request("ChangeVm", vm=service.id, plan=service.plan)
    if service.disk_gb < PLANS[service.plan].disk_gb:
        service.disk_gb = PLANS[service.plan].disk_gb
        await company.request("GrowDisk", vm=service.id, number=0, size_gb=service.disk_gb)
    await _hours_pass(company)
    if _blame(company, [service], "user"):
        await company.request("RebootVm", vm=service.id)


@_with_service()
async def change_order(company, service):
    choice = company.random.choice
    service.extra_addresses, service.extra_traffic_gb = choice((0, 1, 2)), choice((0, 50, 300))
    extras = {"extra_addresses": service.extra_addresses, "extra_traffic_gb": service.extra_traffic_gb}
    await company.request("SetOrder", vm=service.id, **extras)
    service.extra_disk_gb, service.base_disk_gb = choice((5, 10)), service.base_disk_gb or service.disk_gb
    sold_gb = max(PLANS[service.plan].disk_gb, service.base_disk_gb) + service.extra_disk_gb
    service.disk_gb = max(service.disk_gb, sold_gb)
    await company.request("SetOrder", vm=service.id, extra_disk_gb=service.extra_disk_gb)


@_with_service()
async def suspend_vm(company, service):
    await _suspend(company, [service], "SuspendVm", "UnsuspendVm", vm=service.id)


async def suspend_customer(company):
    if not company.customers:
        raise Unsuitable
    customer = company.random.choice(sorted(company.customers))
    services = [each for each in company.services if each.customer == customer]
    await _suspend(company, services, "SuspendCustomer", "UnsuspendCustomer", customer=customer)


async def _suspend(company, services, begin, end, **fields):
    """A VM that was off stays off afterwards, as one that its user has stopped."""
    running = list(filter(company.is_up, services))
    for service in services:
        service.cause = "suspension"
    await company.request(begin, **fields)
    await company.pass_time(company.random.randrange(DAY_MS, 4 * DAY_MS))
    for service in services:
        service.cause = "suspension" if service in running else "user"
    await company.request(end, **fields)


@_with_service(_is_up)
async def stop(company, service):
    service.cause = "user"
    await company.request("StopVm", vm=service.id)


@_with_service(_is_up)
async def shut_down_inside(company, service):
    service.cause = "guest"
    service.node.host.domains.kill(service.id, reason="shutdown")


@_with_service(lambda company, service: not company.is_up(service))
async def start(company, service):
    await company.request("StartVm", vm=service.id)


@_with_service(_is_up)
async def stop_for_maintenance(company, service):
    """The operator stops the VM, moves it while it is off, and starts it hours later."""
    service.cause = "maintenance"
    await company.operate("StopVm", vm=service.id)
    await company.operate("MigrateVm", vm=service.id)
    await _hours_pass(company)
    await company.operate("StartVm", vm=service.id)


@_with_service(_is_up)
async def migrate(company, service):
    service.cause = "maintenance"
    await company.operate("MigrateVm", vm=service.id)


@_with_service()
async def change_owner(company, service):
    if not (others := [each for each in sorted(company.customers) if each != service.customer]):
        raise Unsuitable
    service.customer, service.owned_since_ms = company.random.choice(others), company.world.wall_ms()
    service.owners.add(service.customer)
    await company.operate("ChangeVm", vm=service.id, project=company.customers[service.customer])


@_with_service()
async def back_up_and_restore(company, service):
    """The backup is billed to this customer until it is deleted, or the customer ends."""
    backup = (await company.operate("RunVmBackup", vm=service.id, destination="nas"))["backup"]
    company.backups[backup] = service.customer
    track = company.ledger.usage["backup", backup]
    track.set(company.world.wall_ms(), Billed(service.customer, backup_gb_hours=service.disk_gb))
    await _hours_pass(company)
    _blame(company, [service], "user")
    await company.operate("RestoreBackup", backup=backup, replace=True, purge=True)
    if company.random.random() < 0.5:
        await _hours_pass(company)
        track.set(company.world.wall_ms(), None)
        await company.operate("RemoveVmBackup", backup=backup)


@_with_service(_is_up)
async def crash_qemu(company, service):
    service.cause = "failure"
    service.node.host.domains.kill(service.id, power=PowerState.CRASHED, reason="crashed")
    await company.until_up([service])


@_with_service(lambda company, service: company.is_up(service) and not service.is_protected)
async def fill_pool(company, service):
    host = service.node.host
    service.cause, full_pools = "failure", host.state.section("full_pools")
    full_pools[host.guest(service.id).disks[0].path.rpartition("/")[0]] = True
    host.domains.pause(service.id, reason="ioerror")
    await _hours_pass(company)
    full_pools.clear()
    await company.until_up([service])


@_with_service(lambda company, service: company.is_up(service) and service.is_protected)
async def fail_host(company, service):
    """Its protected VMs fail over. The others are down until it is back."""
    await _until_protected(company)
    node = service.node
    lost = _blame(company, [each for each in company.services if each.node is node], "failure")
    node.lose_power()
    await company.until_up([each for each in lost if each.is_protected])
    await _hours_pass(company)
    await _switch_on(company, [node], lost)


async def fail_all_hosts(company):
    lost = _blame(company, company.services, "failure")
    for node in company.cluster.nodes:
        node.lose_power()
    await asyncio.sleep(6)  # the witness notices it
    await _hours_pass(company)
    await _switch_on(company, company.cluster.nodes, lost)


async def _switch_on(company, nodes, lost):
    for node in nodes:
        node.start()
    await company.until_up(lost)
    await asyncio.sleep(3)
    await company.until_idle()
    await _until_protected(company)


@_with_service(_is_up)
async def fail_agent(company, service):
    """The guests run on, but nothing proves it."""
    node = service.node
    node.stop_agent()
    await _hours_pass(company)
    await _switch_on(company, [node], [])


@_with_service()
async def cancel(company, service):
    """The disk is retained, and billed, for a week."""
    company.ledger.close(service)
    now_ms = company.world.wall_ms()
    company.ledger.usage["disk", service.name].set(now_ms, Billed(service.customer, disk_gb_hours=service.disk_gb))
    await company.request("DestroyVm", vm=service.id, force=True, purge_after="7d")
    company.expiring_disks[service.name] = (company.world.wall_ms() + 7 * DAY_MS, service.customer)


async def end_customer(company):
    """Its last statements are read before, since they go with it."""
    if len(company.customers) < 2:
        raise Unsuitable
    customer = company.random.choice(sorted(company.customers))
    company.check_availability(customer)
    for service in (each for each in company.services if each.customer == customer):
        company.ledger.close(service)
    for track in company.ledger.usage.values():
        if (billed := track.changes[-1][1]) and billed.customer == customer:
            track.set(company.world.wall_ms(), None)
    company.expiring_disks = {name: due for name, due in company.expiring_disks.items() if due[1] != customer}
    company.former_customers[customer] = company.customers.pop(customer)
    await company.request("EndCustomer", customer=f"external:{company.former_customers[customer]}-id")


# How often each event happens, compared with the others.
WEIGHTS = {
    **{sign_up: 3, order: 6, protect: 4, change_plan: 5, change_order: 5, suspend_vm: 2, suspend_customer: 2},
    **{stop: 2, shut_down_inside: 2, start: 7, stop_for_maintenance: 2, migrate: 2, change_owner: 4},
    **{back_up_and_restore: 4, crash_qemu: 1, fill_pool: 2, fail_host: 4, fail_all_hosts: 1, fail_agent: 2},
    **{cancel: 3, end_customer: 2},
}
