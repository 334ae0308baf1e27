"""Prometheus scrapes a cluster with the files of integrations/monitoring, and runs their queries and rules."""

import contextlib
import http.client
import json
import re
import shutil
import subprocess
from string import Template
from urllib.parse import urlencode

import pytest
import yaml

from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import REPO, create_qcow2
from tests.support.ports import free_port

FILES = REPO / "integrations/monitoring"
RULE_FILE = FILES / "girginosvm.rules.yml"
RULES = {rule["alert"]: rule for rule in yaml.safe_load(RULE_FILE.read_text())["groups"][0]["rules"]}
DASHBOARD = json.loads((FILES / "girginosvm.dashboard.json").read_text())
QUERIES = {panel["title"]: [target["expr"] for target in panel["targets"]] for panel in DASHBOARD["panels"]}
VARIABLES = {"job": "girginosvm", "node": ".*", "project": ".*", "__rate_interval": "1m"}
# The numbers of series when each node has been scraped through both of its targets.
COMPLETE = {
    "rate(girginosvm_vm_cpu_seconds_total[1m]) and girginosvm_vm_cpus": 4,
    'girginosvm_vm_state{state=~"running|failed"}': 6,
    "girginosvm_node_reachable == 1": 4,
    'girginosvm_alert{rule="vm-down"}': 2,
}


class Prometheus:
    def __init__(self):
        self.address = f"127.0.0.1:{free_port()}"
        self._moment = 0

    def get(self, path, **parameters):
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=30)) as connection:
            connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
            answer = json.load(connection.getresponse())
        assert answer["status"] == "success", answer
        return answer["data"]

    def query(self, expression, **variables):
        query = Template(expression).substitute(VARIABLES | variables)
        return self.get("query", query=query, time=self._moment)["result"]

    def values(self, expression, **variables):
        return sorted(float(series["value"][1]) for series in self.query(expression, **variables))

    def find_complete_moment(self):
        """Let all further queries ask about one moment with all data, since scrapes time out on a busy machine."""
        try:
            scraped = self.get("query", query="min(timestamp(up))")["result"]
        except ConnectionError, json.JSONDecodeError:  # it is starting
            return False
        self._moment = scraped[0]["value"][1] if scraped else 0
        return all(len(self.query(query)) == count for query, count in COMPLETE.items()) and self.firing_alerts()

    def firing_alerts(self):
        return [alert for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"]


def write_configuration(directory, nodes):
    """Scrape each node twice. Everything then has two sources, as it can have after an election or a migration."""
    configuration = yaml.safe_load((FILES / "prometheus.yml").read_text()) | {"global": {"evaluation_interval": "1s"}}
    targets = [
        {"targets": [f"127.0.0.1:{node.port}"], "labels": {"instance": str(number)}}
        for number, node in enumerate(2 * nodes)
    ]
    configuration["scrape_configs"][0] |= {"scrape_interval": "2s", "static_configs": targets}
    (directory / "prometheus.yml").write_text(yaml.safe_dump(configuration))
    token = nodes[0].call("POST", "/v1/tokens", {"name": "prometheus", "role": "viewer"})["token"]
    (directory / "girginosvm.token").write_text(f"{token}\n")
    shutil.copy(nodes[0].root / "var/lib/girginosvm/pki/ca.crt", directory)
    shutil.copy(RULE_FILE, directory)


def create_vms(node):
    """Create a running VM on each node, and one that has an alert because it does not start."""
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    for name, host, state in (("one", "n1", "running"), ("two", "n2", "running"), ("broken", "n1", "stopped")):
        body = {"name": name, "image": "tiny", "memory_mb": 64, "node": host, "start": state == "running"}
        node.wait_until(lambda body=body: "vm" in node.call("POST", "/v1/vms", body), "room for the VM")
        node.wait_for(f"/v1/vms/{name}", lambda vm, state=state: vm["state"] == state)
    FakeHostState(node.root / "var/lib/girginosvm/fake-host.json").fail("domains.start", "vm-failed", "no", times=1000)
    node.call("POST", "/v1/vms/broken/start", {})
    node.wait_for("/v1/vms/broken", lambda vm: vm["state"] == "failed")
    node.call("PATCH", "/v1/alert-rules/vm-down", {"delay": "0s"})  # a changed rule is evaluated at once


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory):
    directory, prometheus = tmp_path_factory.mktemp("prometheus"), Prometheus()
    with run_nodes(directory) as start_node:
        first, second = (start_node(name, GIRGINOSVM_BIND="127.0.0.1") for name in ("n1", "n2"))
        write_configuration(directory, [first.ready(), second.ready()])
        options = (
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            f"--web.listen-address={prometheus.address}",
        )
        with subprocess.Popen(["prometheus", *options], cwd=directory) as process:
            try:
                join(second, first, "n2")
                create_vms(first)
                first.wait_until(prometheus.find_complete_moment, "two scrapes of each target, and the alert")
                yield prometheus
            finally:
                process.kill()


def test_each_query_of_the_dashboard_has_a_result_and_no_line_twice(prometheus):
    for panel in DASHBOARD["panels"]:
        for target in panel["targets"]:
            labels = re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))
            lines = [tuple(each["metric"][label] for label in labels) for each in prometheus.query(target["expr"])]
            assert len(lines) == len(set(lines)) > 0, panel["title"]
            assert prometheus.query(target["expr"], job="girginosvm-other") == [], panel["title"]


def test_dashboard_counts_nothing_twice(prometheus):
    expected = {
        "Quorum": [1],
        "Reachable nodes": [2],
        "Unreachable nodes": [0],
        "Running VMs": [2],
        "Critical alerts": [1],
        "VMs by state": [1, 2],
        "Memory of running VMs by project": [128 << 20],
    }
    assert {title: prometheus.values(*QUERIES[title]) for title in expected} == expected
    assert prometheus.values(*QUERIES["Running VMs"], node="n2") == [1]
    assert prometheus.values(*QUERIES["Running VMs"], project="empty") == [0]


def test_variables_of_the_dashboard_have_their_values(prometheus):
    found = {}
    for variable in DASHBOARD["templating"]["list"][1:]:
        selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
        found[variable["name"]] = {series["metric"][label] for series in prometheus.query(selector)}
    assert found == {"job": {"girginosvm"}, "node": {"n1", "n2"}, "project": {"default"}}


def test_each_rule_has_values_to_compare_and_the_alert_of_the_cluster_fires_once(prometheus):
    for name, rule in RULES.items():
        assert prometheus.query(re.fullmatch(r"(.*) (==|>) [\d.]+", rule["expr"])[1]), name
    assert {rule["health"] for rule in prometheus.get("rules")["groups"][0]["rules"]} == {"ok"}
    (alert,) = prometheus.firing_alerts()
    assert (alert["labels"]["severity"], alert["annotations"]["summary"]) == ("critical", "vm-down: vm broken")


def series(metric, node, labels=""):
    name = metric if metric == "up" else f"girginosvm_{metric}"
    return f'{name}{{job="girginosvm", instance="{node}", node="{node}", {labels}}}'


def on_both(metric, values):
    return {series(metric, node): values for node in ("n1", "n2")}


# Each series has a value for each of 30 minutes, in the notation of promtool.
HEALTHY = {
    **on_both("up", "1x30"),
    **on_both("node_has_quorum", "1x30"),
    **on_both("node_has_counters", "1x30"),
    series("node_is_leader", "n1"): "1x30",
    series("node_is_leader", "n2"): "0x30",
    series("vm_state", "n1"): "1x30",
    series("node_cpus", "n1"): "2x30",
    series("node_cpu_seconds_total", "n1"): "0+105x30",
    series("node_memory_bytes", "n1"): "100x30",
    series("node_memory_used_bytes", "n1"): "94x30",
    'up{job="other"}': "0x30",
    'up{job="girginosvm-other"}': "1x30",
    'girginosvm_node_has_quorum{job="girginosvm-other"}': "1x30",
}
ALERT = 'id="a", silenced="false"'
FAULTS = {
    "GirginosvmAlert": {series("alert", "n1", ALERT): "1x29 stale"},  # during an election
    "GirginosvmClusterNotScraped": on_both("up", "0x30"),
    "GirginosvmNodeNotScraped": {series("up", "n2"): "0x30"},
    "GirginosvmNoQuorum": on_both("node_has_quorum", "0x30") | on_both("node_is_leader", "0x30"),
    "GirginosvmLeaderNotScraped": on_both("node_is_leader", "0x30"),
    "GirginosvmNoCounters": {series("node_has_counters", "n1"): "0x30"},
    "GirginosvmNodeCpuHigh": {series("node_cpu_seconds_total", "n1"): "0+115x30"},
    "GirginosvmNodeMemoryHigh": {series("node_memory_used_bytes", "n1"): "96x30"},
}
NO_FAULTS = {
    "healthy": {},
    "silenced alert": {series("alert", "n1", 'silenced="true"'): "1x30"},
    "ended alert": {series("alert", "n1", ALERT): "1x26 stale"},
    "one failed scrape": on_both("up", "1x29 0"),
    "election": on_both("node_has_quorum", "1x29 0"),
    "one node without quorum": {series("node_has_quorum", "n2"): "0x30"},
    "witness": {series("node_has_counters", "n2"): "0x30"},
    "short peak": {series("node_memory_used_bytes", "n1"): "50x20 99x9"},
}


def test_each_fault_fires_its_rule_once_and_no_other(tmp_path):
    assert FAULTS.keys() == RULES.keys()
    tests = [
        {
            "name": name,
            "interval": "1m",
            "input_series": [{"series": key, "values": values} for key, values in (HEALTHY | changes).items()],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": "30m",
                    "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1}] if name in FAULTS else [],
                }
            ],
        }
        for name, changes in (FAULTS | NO_FAULTS).items()
    ]
    (tmp_path / "tests.yml").write_text(yaml.safe_dump({"rule_files": [str(RULE_FILE)], "tests": tests}))
    result = subprocess.run(
        ["promtool", "test", "rules", tmp_path / "tests.yml"], capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
