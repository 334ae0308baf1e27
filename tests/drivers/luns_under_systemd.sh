#!/bin/bash
# luns_under_systemd.sh CHECKOUT PYTHON WWID KEY OTHER_KEY: in a host of the lab, systemd runs the steps on a LUN with all
# restrictions of girginosvm.service, and starts girginosvm-luns.service for them. It prints what the two have written.
set -eu
checkout=$1 python=$2
shift 2
printf '#!/bin/sh\ncd %s\nexec %s -B -m girginosvm "$@"\n' "$checkout" "$python" >/usr/bin/girginosvm
chmod +x /usr/bin/girginosvm
systemd-id128 new >/etc/machine-id

cat >/run/steps.py <<'END'
import asyncio, pathlib, sys
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.hypervisor.lun.driver import HostLuns

async def main(wwid, key, other_key):
    luns, disk = HostLuns(pathlib.Path("/run/girginosvm")), f"/dev/gvm.lun.{wwid}/disk"
    await luns.remove_gate(wwid)
    assert {lun.contents for lun in (await luns.survey()).luns} == {"empty"}
    assert (await luns.abilities(wwid)).reports_aborts
    await luns.close_gate(wwid)
    await luns.register(wwid, key)
    await luns.wait_for_commands(wwid)
    await luns.open_gate(wwid)
    await luns.create_group(wwid, wipe=True)
    await luns.write_note(wwid, "marker", "text")
    assert {trial.result for trial in await luns.try_paths(wwid)} == {"written"}
    for path in (disk, f"{disk}-growth"):
        await luns.create_volume(path, 4 << 20, "node")
        await luns.activate([path])
        await luns.fill(VolumeSpec(path=path, format="raw", size_bytes=4 << 20))
    with open(path) as volume:
        copy = await asyncio.create_subprocess_exec("sleep", "600", stdin=volume)
    await luns.end_users(path)
    assert await copy.wait() == -9
    assert await luns.deactivate(path)
    await luns.absorb_volume(disk, path, 8 << 20)
    assert await luns.preempt(wwid, key, other_key)
    await luns.reset(wwid)
    assert set((await luns.read_reservation(wwid)).keys) == {key}
    try:
        await HostLuns(pathlib.Path("/run/no-service")).register(wwid, key)
    except HostError as error:
        print("without the service:", error.code)
    print("done")

asyncio.run(main(*sys.argv[1:]))
END

mkdir -p /run/units
cd "$checkout/packaging/rpm"
for unit in girginosvm-luns.socket girginosvm-luns.service; do
    sed 's/^\[Unit\]/&\nDefaultDependencies=no/; s,^\[Service\],&\nStandardOutput=append:/run/steps.log,' $unit >/run/units/$unit
done
cat >/run/units/girginosvm.service <<END
[Unit]
DefaultDependencies=no
$(grep girginosvm-luns girginosvm.service)
$(sed -n '/^\[Service\]/,/^\[Install\]/p' girginosvm.service | grep -vE '^(Type|ExecStart|Restart|WatchdogSec)=|^\[Install')
Environment=PYTHONPATH=$checkout
ExecStart=$python -B /run/steps.py $*
ExecStopPost=/usr/bin/touch /run/steps.ended
StandardOutput=append:/run/steps.log
END

mountpoint --quiet /sys/fs/cgroup || mount -t cgroup2 cgroup2 /sys/fs/cgroup
container=lab SYSTEMD_UNIT_PATH=/run/units SYSTEMD_GENERATOR_PATH=/run/none \
    unshare --pid --fork --kill-child --mount-proc \
    /lib/systemd/systemd --unit=girginosvm.service --log-target=kmsg </dev/null >/run/systemd.log 2>&1 &
for _ in $(seq 600); do
    [ ! -e /run/steps.ended ] && kill -0 $! || break
    sleep 0.2
done
kill -9 $! || :
rm -f /run/girginosvm/luns.sock
{ cat /run/systemd.log; dmesg | tail -20; } >&2
cat /run/steps.log
