"""Answers the requests of tenants that need more than the database: progress, load, consoles and the time."""

from __future__ import annotations

import contextlib
from typing import Any, Final

import msgspec

from girginosvm.core.errors import NotFound, Problem
from girginosvm.core.host.consoles import Channel
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.queries import ShowOperation
from girginosvm.features.monitoring.metrics.requests import LoadHistory, ShowVmHistory
from girginosvm.features.tenants.self_service.allowed_commands import require_not_suspended
from girginosvm.features.tenants.self_service.operations import find_operation
from girginosvm.features.tenants.self_service.responses import Operation, Traffic, TrafficDay, VmDetail
from girginosvm.features.tenants.self_service.routes.history import ShowOwnOperation
from girginosvm.features.tenants.self_service.routes.vms import OpenOwnConsole, ShowOwnLoad, ShowOwnTraffic, ShowOwnVm
from girginosvm.features.tenants.self_service.vm_answers import describe_vm
from girginosvm.features.tenants.tenant.calls import TenantCall
from girginosvm.features.tenants.usage.traffic import VmTraffic, vm_traffic
from girginosvm.state.reader import Reader


async def _show_vm(call: TenantCall, request: ShowOwnVm) -> VmDetail:
    vm = await call.read(lambda reader: describe_vm(reader, call.tenant.customer, request.vm))
    return msgspec.structs.replace(vm, operation=await _with_progress(call, vm.operation)) if vm.operation else vm


async def _show_operation(call: TenantCall, request: ShowOwnOperation) -> Operation:
    operation = await call.read(lambda reader: find_operation(reader, call.tenant.customer, request.operation))
    if operation is None:
        raise NotFound("operation-missing", phrase("there is no such operation"))
    return await _with_progress(call, operation)


async def _with_progress(call: TenantCall, operation: Operation) -> Operation:
    """Progress is not in the database: the node that does the work has it."""
    if operation.state == "running":
        with contextlib.suppress(Problem):
            progress = (await call.query(ShowOperation(operation=operation.id))).progress
            return msgspec.structs.replace(operation, progress=progress)
    return operation


async def _show_load(call: TenantCall, request: ShowOwnLoad) -> LoadHistory:
    """The load from the time of a former owner is left out."""
    history: LoadHistory = await call.ask(ShowVmHistory(vm=request.vm, range=request.range))
    since_ms = await call.read(lambda reader: reader.value("SELECT since_ms FROM vm_owner WHERE vm = ?", (request.vm,)))
    hidden = sum((time + history.step_s) * 1000 <= (since_ms or 0) for time in history.times)
    names = (name for name in history.__struct_fields__ if name not in ("step_s", "times"))
    return msgspec.structs.replace(
        history, **{name: [None] * hidden + getattr(history, name)[hidden:] for name in names}
    )


async def _show_traffic(call: TenantCall, request: ShowOwnTraffic) -> Traffic:
    def fetch(reader: Reader) -> VmTraffic:
        now_ms = call.context.log_clock.now_ms(reader.log_time_ms)
        return vm_traffic(reader, request.vm, now_ms=now_ms, customer=call.tenant.customer)

    traffic = await call.read(fetch)
    return Traffic(
        month=traffic.month,
        received_bytes=traffic.received_bytes,
        sent_bytes=traffic.sent_bytes,
        included_bytes=traffic.volume_bytes,
        included_from=traffic.volume_from,
        included_renews=traffic.volume_renews,
        counted_bytes=traffic.counted_bytes,
        throttled_mbit_s=traffic.throttled_mbit_s,
        days=[
            TrafficDay(day.period, day.received_bytes, day.sent_bytes)
            for day in traffic.days
            if day.period >= min(traffic.month, traffic.volume_from or traffic.month)
        ],
    )


async def _open_console(call: TenantCall, request: OpenOwnConsole) -> Channel:
    await call.read(lambda reader: require_not_suspended(reader, request.vm))
    return await call.open_console(request.vm, request.kind)


HANDLERS: Final[dict[type, Any]] = {
    ShowOwnVm: _show_vm,
    ShowOwnOperation: _show_operation,
    ShowOwnLoad: _show_load,
    ShowOwnTraffic: _show_traffic,
    OpenOwnConsole: _open_console,
}
