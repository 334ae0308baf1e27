"""`vm exec` with a real guest and its guest agent."""

from __future__ import annotations

import base64
import json

import pytest

from tests.support.lab.lab_node import NETWORK_OPTIONS, CommandError, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]

MIB = 2**20
# The new agent begins after the old one has answered.
RESTART_AGENT = (
    "(sleep 2; killall qemu-ga; sleep 1; qemu-ga -d -m virtio-serial -p /dev/virtio-ports/org.qemu.guest_agent.0 "
    "-t /run -f /run/qga.pid -b guest-exec,guest-exec-status) </dev/null >/dev/null 2>&1 &"
)


@pytest.fixture(scope="module")
def node(host, tiny):
    node = LabNode(host)
    node.write_settings({"tiny": tiny})
    node.start()
    node("image", "pull", "tiny")
    node("net", "create", *NETWORK_OPTIONS)
    node("vm", "create", "web", "--image", "tiny", "--network", "lab", "--memory", "192", timeout=300)
    wait_until(lambda: node("vm", "show", "web")["agent"], 600, "the guest agent")
    return node


def run(node, *command, options=("--timeout", "2m")):
    return json.loads(node.run_text("vm", "exec", "web", "-f", "json", *options, "--", *command, timeout=300))


def test_program_gets_its_arguments_as_text_and_returns_both_streams_and_its_code(node):
    result = run(node, "sh", "-c", 'printf "[%s]" "$@"; echo failed >&2; exit 3', "sh", "$(id) *", "", "ğ🙂")
    assert (result["exit_code"], result["stdout"], result["stderr"]) == (3, "[$(id) *][][ğ🙂]", "failed\n")
    assert run(node, "absent")["exit_code"] == 127
    assert run(node, "sh", "-c", "kill -9 $$")["exit_code"] == 137


def test_input_arrives_and_binary_output_is_exact(node, tmp_path):
    (tmp_path / "input").write_text("two\nlines\n")
    assert run(node, "cat", options=("--input-file", str(tmp_path / "input")))["stdout"] == "two\nlines\n"
    assert run(node, "cat")["stdout"] == ""
    assert base64.b64decode(run(node, "printf", "\\377\\000a")["stdout_base64"]) == b"\xff\0a"


def test_guest_agent_still_answers_after_more_output_than_libvirt_reads(node):
    result = run(node, "sh", "-c", f"head -c {12 * MIB} /dev/zero; head -c {12 * MIB} /dev/zero >&2; exit 4")
    assert (result["exit_code"], result["truncated"]) == (4, True)
    assert (len(result["stdout"]), len(result["stderr"])) == (MIB, MIB)
    assert run(node, "echo", "here")["stdout"] == "here\n"


def test_program_continues_after_the_time_limit(node):
    with pytest.raises(CommandError, match="guest-command-unfinished"):
        run(node, "sh", "-c", "sleep 5; touch /run/ended", options=("--timeout", "1"))
    wait_until(lambda: run(node, "ls", "/run/ended")["exit_code"] == 0, 120, "the end of the program")


def test_agent_that_blocks_commands_is_recognized(node):
    """Fails if the real agent's refusal does not become the error guest-exec-disabled."""
    run(node, "sh", "-c", RESTART_AGENT)

    def is_refused():
        try:
            run(node, "true")
        except CommandError as error:
            return "guest-exec-disabled" in str(error)
        return False

    wait_until(is_refused, 120, "the refusal of the new agent")
