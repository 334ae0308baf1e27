#!/bin/bash
# lun_array.sh STATE SECTORS TAS LUNS INITIATOR...: turns a host into an array with two portals, by Linux's iSCSI target.
# The LUN is the device `lun` of device mapper, so that tests can change its speed and its size. If LUNS is 2, a second
# one has the last GiB of the disk, and sectors of 4096 bytes.
set -eu
state=$1 sectors=$2 tas=$3 luns=$4
shift 4
target=/sys/kernel/config/target
lun=$target/core/iblock_0/lun

modprobe --all configfs iscsi_target_mod target_core_iblock dm-delay
mount -t configfs none /sys/kernel/config
echo "write through" >/sys/block/ubda/queue/write_cache # what a killed kernel has written is safe in this machine's cache
DM_DISABLE_UDEV=1 dmsetup create lun --table "0 $sectors linear /dev/ubda 0"
mkdir -p "$state/pr"
echo "$state" >$target/dbroot
mkdir -p $lun
echo udev_path=/dev/mapper/lun >$lun/control
echo 1 >$lun/enable
echo "$tas" >$lun/attrib/emulate_tas
echo 5a9e0000-0000-4000-8000-000000000001 >$lun/wwn/vpd_unit_serial
devices=("$lun")
if [ "$luns" = 2 ]; then
    DM_DISABLE_UDEV=1 dmsetup create second --table "0 $((1 << 21)) linear /dev/ubda $(($(blockdev --getsz /dev/ubda) - (1 << 21)))"
    second=$target/core/iblock_0/second
    mkdir $second
    echo udev_path=/dev/mapper/second >$second/control
    echo 1 >$second/enable
    echo 4096 >$second/attrib/block_size
    echo 5a9e0002-0000-4000-8000-000000000002 >$second/wwn/vpd_unit_serial
    devices+=("$second")
fi

# The kernel stores registrations with APTPL in a file, but leaves it to a program to bring them back.
for file in "$state"/pr/aptpl_5a9e0000*; do
    [ -f "$file" ] || continue
    while read -r line; do
        case $line in
        PR_REG_START*) fields= ;;
        PR_REG_END*) echo -n "${fields#,}" >$lun/pr/res_aptpl_metadata ;;
        *) fields=${fields:-},$line ;;
        esac
    done <"$file"
done

for path in 1 2; do
    group=$target/iscsi/iqn.2027-01.test.lab:array/tpgt_$path
    mkdir -p "$group/np/10.90.$path.${lab_number:?}:3260"
    echo 0 >$group/attrib/authentication
    for number in "${!devices[@]}"; do
        mkdir "$group/lun/lun_$number"
        ln -s "${devices[number]}" "$group/lun/lun_$number/disk"
        for initiator; do
            mkdir -p "$group/acls/$initiator/lun_$number"
            ln -s "$group/lun/lun_$number" "$group/acls/$initiator/lun_$number/disk"
        done
    done
    # A reset waits for the commands of a dead host until the array gives that host up, by default for up to 45 s.
    for limit in "$group"/acls/*/attrib/nopin_{,response_}timeout; do echo 5 >"$limit"; done
    echo 1 >$group/enable
done
