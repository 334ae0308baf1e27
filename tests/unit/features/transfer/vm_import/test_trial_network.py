"""What a trial boot expects of an interface, and how its result is said."""

import msgspec
import pytest

from girginosvm.cli.transfer.imports import describe_interface
from girginosvm.core.host.probe_types import IsolatedNic, NicAnswers
from girginosvm.features.transfer.vm_import.trial_network import expected_addresses, judge
from girginosvm.features.vm.vm.desired_state import DesiredNic

NIC = IsolatedNic(mac="00:50:56:ab:00:01", socket="")


def test_assigned_addresses_replace_those_of_the_guest_for_their_ip_version():
    nic, found = DesiredNic(NIC.mac, "tap", "br0", 1500), ("10.0.0.9/24", "2001:db8::9/64")
    assert expected_addresses(nic, found) == ("10.0.0.9", "2001:db8::9")
    assert expected_addresses(msgspec.structs.replace(nic, address="10.0.0.5"), found) == ("10.0.0.5", "2001:db8::9")
    assert expected_addresses(msgspec.structs.replace(nic, assigned6="fd00::/64"), found) == ("fd00::1", "10.0.0.9")


@pytest.mark.parametrize(
    ("expected", "answers", "result", "words"),
    [
        (("10.0.0.5",), NicAnswers(addresses=("10.0.0.5",), has_ssh=True), "answered", "SSH port is open."),
        (("10.0.0.5", "fd00::1"), NicAnswers(addresses=("10.0.0.5",)), "answered", "No answer came from fd00::1."),
        ((), NicAnswers(addresses=("10.0.0.9",), asks_dhcp=True), "answered", "on 10.0.0.9. Its SSH port is not open"),
        (("10.0.0.5",), NicAnswers(addresses=("10.0.0.9",)), "other-address", "uses 10.0.0.9"),
        (("10.0.0.5",), NicAnswers(asks_dhcp=True), "dhcp", "DHCP"),
        (("10.0.0.5",), NicAnswers(), "silent", "No answer came from 10.0.0.5."),
        (("10.0.0.5",), None, "untested", "could not test"),
    ],
)
def test_result(expected, answers, result, words):
    tried = judge(0, NIC, expected, answers)
    assert tried.result == result
    assert words in describe_interface(msgspec.to_builtins(tried))


def test_disconnected_interface_is_not_silent():
    assert judge(0, msgspec.structs.replace(NIC, is_connected=False), (), NicAnswers()).result == "disconnected"
