"""libvirt with json-c 0.18 accepts only ASCII in a command. ``e2e/test_vm_guest_commands.py`` runs that libvirt."""

import json

from girginosvm.hypervisor.qemu_monitor import encode_request


def test_request_is_ascii_and_keeps_each_character():
    request = encode_request("guest-exec", {"arg": ["ğ🙂"]})
    assert request.isascii()
    assert json.loads(request) == {"execute": "guest-exec", "arguments": {"arg": ["ğ🙂"]}}
