"""NUMA nodes, from a sysfs as a server has it."""

from girginosvm.core.host.tuning_types import NumaNode
from girginosvm.hypervisor.libvirt.capabilities import read_numa_nodes


def test_offline_threads_and_nodes_without_processors_are_left_out(tmp_path):
    files = {"cpu/online": "0-6\n", "node/node0/hugepages/hugepages-1048576kB/nr_hugepages": "3\n"}
    for number, cpus in ((0, "0-1,4-5"), (10, "2-3,6-7"), (2, "")):
        files[f"node/node{number}/cpulist"] = f"{cpus}\n"
        files[f"node/node{number}/meminfo"] = f"Node {number} MemTotal:       8388608 kB\n"
    files |= {f"cpu/cpu{cpu}/topology/thread_siblings_list": f"{cpu % 4},{cpu % 4 + 4}\n" for cpu in range(7)}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert read_numa_nodes(tmp_path) == (
        NumaNode(number=0, cores=((0, 4), (1, 5)), memory_bytes=8 << 30, huge_pages=3),
        NumaNode(number=10, cores=((2, 6), (3,)), memory_bytes=8 << 30),
    )


def test_host_without_sysfs_has_no_numa_nodes(tmp_path):
    assert read_numa_nodes(tmp_path) == ()
