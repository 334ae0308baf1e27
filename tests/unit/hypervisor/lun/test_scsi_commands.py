"""The SCSI commands for a LUN, with the answers of arrays that Linux's target does not give."""

from __future__ import annotations

import asyncio
import socket

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.lun import devices, programs, reservations, scsi, service
from girginosvm.hypervisor.lun.driver import HostLuns
from girginosvm.hypervisor.lun.programs import Output
from girginosvm.hypervisor.lun.scsi import Order

WWID, OWN, OTHER = "3600a0b8", "0x00000000000000a1", "0x00000000000000b2"
DONE = Output(0, b"", "")


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"{text}\n")


class Array:
    """``answers`` has the exit codes of each path in turn. After them, each command succeeds."""

    def __init__(self):
        self.answers, self.sent = {}, []
        self.may_answer = asyncio.Event()
        self.may_answer.set()

    async def run(self, *argv, lock=None):
        path = argv[-1].removeprefix("/dev/")
        self.sent.append(path)
        await self.may_answer.wait()
        codes = self.answers.get(path)
        return Output(codes.pop(0), b"", "its words") if codes else DONE


@pytest.fixture
def array(tmp_path, monkeypatch):
    directory = tmp_path / "block/dm-3"
    for path, state in (("sdb", "running"), ("sdc", "running"), ("sdd", "transport-offline")):
        write(directory / "slaves" / path / "device/state", state)
    monkeypatch.setattr(devices, "list_luns", lambda: [devices.Multipath(WWID, directory)])
    monkeypatch.setattr(programs, "run", (made := Array()).run)
    return made


@pytest.fixture
async def luns(tmp_path):
    """The driver, and its service behind a socket."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / service.SOCKET_NAME))
        listener.listen()
        serving = asyncio.create_task(service.serve(listener))
        yield HostLuns(tmp_path)
        serving.cancel()
        await asyncio.wait({serving})


@pytest.mark.parametrize(
    ("answers", "result", "sent"),
    [
        ({"sdb": [6, 6, 11]}, True, ["sdb"] * 4),
        ({"sdb": [35]}, True, ["sdb", "sdc"]),
        ({"sdb": [24]}, True, ["sdb", "sdc"]),
        ({"sdb": [24], "sdc": [35]}, False, ["sdb", "sdc"]),
        ({"sdb": [5], "sdc": [35]}, "pool-unsuitable", ["sdb", "sdc"]),
        ({"sdb": [7], "sdc": [7]}, "pool-access-denied", ["sdb", "sdc"]),
        ({"sdb": [6] * 99, "sdc": [2]}, "pool-unavailable", ["sdb"] * 12 + ["sdc"]),
    ],
)
async def test_fence_is_repeated_after_a_unit_attention_and_tries_each_connected_path(
    array, luns, answers, result, sent
):
    array.answers = {path: list(codes) for path, codes in answers.items()}
    try:
        found = await luns.preempt(WWID, OWN, OTHER)
    except HostError as error:
        found = error.code
    assert (found, array.sent) == (result, sent)


async def test_array_without_reservations_has_no_abilities_and_names_the_command(array, luns, tmp_path):
    array.answers = {"sdb": [9] * 9, "sdc": [9] * 9}
    commands = reservations.Reservations(programs.Work(WWID, tmp_path), tmp_path)
    assert (await commands.capabilities(), await commands.reports_aborts()) == ((False, False), False)
    with pytest.raises(HostError, match=r"REGISTER \(APTPL\)"):
        await luns.register(WWID, OWN)


@pytest.mark.parametrize(
    "order",
    [
        Order("REGISTER", WWID, "sdb", "0x0000000000000000"),
        Order("REGISTER", WWID, "sdb", f"{OWN}\n"),
        Order("PREEMPT AND ABORT", WWID, "sdb", OWN),
        Order("CLEAR", WWID, "sdb", "--help"),
        Order("LOGICAL UNIT RESET", WWID, "sda"),
        Order("LOGICAL UNIT RESET", WWID, "../dev/sdb"),
        Order("READ KEYS", "another", "sdb"),
        Order("FORMAT UNIT", WWID, "sdb"),
    ],
)
async def test_service_runs_nothing_for_an_order_with_a_wrong_value(array, luns, tmp_path, order):
    with pytest.raises(HostError):
        await service.send(tmp_path, order)
    assert array.sent == []


async def test_lock_lasts_from_the_order_to_its_end_although_the_agent_has_gone(array, tmp_path):
    work = programs.Work(WWID, tmp_path)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / service.SOCKET_NAME))
        listener.listen()
        agent = work.start_locked(lambda lock: service.send(tmp_path, Order("REGISTER", WWID, "sdb", OWN), lock))
        await asyncio.sleep(0)
        agent.cancel()
        await asyncio.wait({agent})

        waiting = asyncio.create_task(work.wait_for_lock())
        assert not (await asyncio.wait({waiting}, timeout=0.1))[0], "the service has not started yet"
        array.may_answer.clear()
        serving = asyncio.create_task(service.serve(listener, idle_s=0.05))
        assert not (await asyncio.wait({waiting, serving}, timeout=0.2))[0], "the array has not answered yet"
        array.may_answer.set()
        await asyncio.wait_for(asyncio.gather(waiting, serving), 30)
    assert array.sent == ["sdb"]


async def test_socket_without_its_service_is_an_error_that_names_the_service(array, tmp_path):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / service.SOCKET_NAME))
        with pytest.raises(HostError, match="girginosvm-luns"):
            await HostLuns(tmp_path).reset(WWID)


async def test_read_that_hangs_is_not_begun_again(tmp_path):
    work, begun, answer = programs.Work(WWID, tmp_path), [], asyncio.Event()

    async def read():
        begun.append(True)
        await answer.wait()
        return len(begun)

    for _ in range(3):
        with pytest.raises(HostError, match="does not answer"):
            await work.read("notes", read(), 0.01)
    answer.set()
    assert await work.read("notes", read()) == 2, "a late answer is old, so the LUN is asked again"


def test_reset_cannot_spread_to_other_luns(array):
    assert scsi.command_line(Order("LOGICAL UNIT RESET", WWID, "sdc")) == [
        "sg_reset",
        "--device",
        "--no-esc",
        "/dev/sdc",
    ]


@pytest.mark.parametrize("text", ["", "  PR generation=0x4, 2 registered reservation keys follow:\n    0xa1\n"])
def test_incomplete_answer_is_not_read_as_a_missing_key_or_reservation(text):
    for parse in (reservations.parse_keys, reservations.parse_type):
        with pytest.raises(ValueError, match=r"generation|^$"):
            parse(Output(0, text.encode(), ""))


def test_bit_tas_is_found_behind_a_block_descriptor():
    page = bytes([0x8A, 10, 0, 0, 0, 0x40, 0, 0, 0, 0, 0, 0])
    assert reservations.parse_tas(bytes([0, 0, 0, 8]) + bytes(8) + page, 4)
    assert reservations.parse_tas(bytes(8) + page, 8)
    assert not reservations.parse_tas(bytes(8) + page[:5], 8)


def test_initiators_are_the_names_in_use(tmp_path):
    settings = tmp_path / "initiatorname.iscsi"
    assert devices.initiators(tmp_path, settings) == ()
    settings.write_bytes(b"#InitiatorName=old\r\nInitiatorName = iqn.2027-01.Test:Cloned\r\n")
    assert devices.initiators(tmp_path, settings) == ("iqn.2027-01.test:cloned",)
    write(tmp_path / "class/fc_host/host7/port_name", "0x21000024ff4c5e6a")
    assert devices.initiators(tmp_path, settings) == ("naa.21000024ff4c5e6a",)
    write(tmp_path / "class/iscsi_session/session1/initiatorname", "iqn.2027-01.test:running")
    assert devices.initiators(tmp_path, settings) == ("iqn.2027-01.test:running", "naa.21000024ff4c5e6a")
