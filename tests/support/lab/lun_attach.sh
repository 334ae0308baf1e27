#!/bin/bash
# lun_attach.sh INITIATOR ARRAY FRIENDLY_NAMES LUNS SETTINGS: what an administrator does on each host, with short time
# limits. ARRAY is the last number of the array's addresses, and SETTINGS the text of multipath.conf.
set -eu
modprobe --all iscsi_tcp sd_mod sg dm-multipath dm-service-time crc32c_generic 2>/dev/null || :
mkdir -p /etc/iscsi /etc/multipath/conf.d
echo "InitiatorName=$1" >/etc/iscsi/initiatorname.iscsi
cat >/etc/iscsi/iscsid.conf <<END
node.session.timeo.replacement_timeout = 2
node.conn[0].timeo.noop_out_interval = 2
node.conn[0].timeo.noop_out_timeout = 3
node.conn[0].timeo.login_timeout = 3
END
echo "$5" >/etc/multipath.conf
cat >/etc/multipath/conf.d/lab.conf <<END
defaults {
    user_friendly_names $3
    polling_interval 1
    max_polling_interval 1
}
END
# udev is faster with only the rules for disks, device mapper, LVM and multipath.
find /usr/lib/udev/rules.d -type f | grep -vE 'default|[59].-dm|-lvm.rules|multipath|storage.rules' | xargs rm
find "$(dirname "$0")/../../../packaging" -name '*.rules' -exec cp -t /usr/lib/udev/rules.d {} +
/usr/lib/systemd/systemd-udevd --daemon 2>/dev/null
iscsid
for path in 1 2; do
    node=(--mode node --targetname iqn.2027-01.test.lab:array --portal "10.90.$path.$2:3260,$path")
    iscsiadm "${node[@]}" --op new >/dev/null
    iscsiadm "${node[@]}" --login >/dev/null
done
wait_for_disks() { until [ "$(compgen -G "$1" | wc -l)" = $((2 * $2)) ]; do sleep 0.1; done; }
wait_for_disks '/dev/sd?' "$4"
udevadm settle
multipathd -d >>/run/multipathd.log 2>&1 </dev/null &
wait_for_disks '/sys/block/dm-*/slaves/sd?' "$4"
udevadm settle
