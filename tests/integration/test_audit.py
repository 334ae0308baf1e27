"""The user and the reason of a command reach the events that another node writes when it has done the work."""

import subprocess
import sys

from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import REPO, create_qcow2


def test_rebuild_on_another_node_names_user_and_reason(tmp_path):
    with run_nodes(tmp_path) as start:
        first, second = start("first").ready(), start("second").ready()
        join(second, first, "second")
        first.wait_for("/v1/nodes", lambda reply: len(reply["items"]) == 2)
        first.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
        body = {"name": "web", "image": "tiny", "node": "second"}
        first.wait_until(lambda: "vm" in first.call("POST", "/v1/vms", body), "space on the second node")
        first.wait_for("/v1/operations?filter=kind=vm.create,state=done", lambda reply: reply["items"])

        rebuild = ["vm", "rebuild", "web", "--confirm", "--purge", "--why", "ticket 6"]
        subprocess.run([sys.executable, "-m", "girginosvm", "--root", first.root, *rebuild], cwd=REPO, check=True)

        events = first.call("GET", "/v1/events?filter=kind~vm.rebuil")["items"]
        assert [(event["kind"], event["node"]) for event in events] == [
            ("vm.rebuild-asked", "first"),
            ("vm.rebuilt", "second"),
        ]
        for event in events:
            assert (event["actor"], event["actor_address"], event["why"]) == ("root", "local", "ticket 6")
        assert first.call("GET", "/v1/events/verify")["next"] == ""
