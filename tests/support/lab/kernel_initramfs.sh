#!/bin/busybox sh
# Starts a host with Debian's kernel. Its root directory is that of the machine that runs the tests, which it cannot
# change: an overlay on its first disk has what it writes. Settings (lab_*) come from the kernel's command line.
#
# All of this runs here, because busybox starts far faster than the programs of the distribution.
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs dev /dev
for module in /mod/*; do insmod "$module"; done
mount -t virtiofs -o ro host /host
mount -t ext4 -o noatime /dev/vda /system
mkdir -p /system/upper /system/work /dev/pts /dev/shm /dev/virtio-ports
mount -t overlay -o lowerdir=/host,upperdir=/system/upper,workdir=/system/work overlay /root
mount -t proc proc /root/proc
mount -t sysfs sysfs /root/sys
mount -t tmpfs -o mode=755 run /root/run
mount -t devpts devpts /dev/pts
mount -t tmpfs shm /dev/shm
mkdir -p /root/run/lock /root/run/drbd /root/usr/lib/modules
mknod /dev/loop-control c 10 237 # opening it loads the module

ln -s /proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin
ln -s fd/1 /dev/stdout
ln -s fd/2 /dev/stderr
for port in /root/sys/class/virtio-ports/*; do
    read -r name <"$port/name"
    ln -s "/dev/${port##*/}" "/dev/virtio-ports/$name"
done
mount -o bind "/host$lab_modules" /root/usr/lib/modules
# Through the overlay, the machine does not see which modules run (tests/support/soak/tracing.py).
mkdir -p /root/machine-files
mount -o bind /host /root/machine-files

echo "$lab_name" >/root/proc/sys/kernel/hostname
echo "127.0.0.1 localhost $lab_name" >/root/etc/hosts
printf 'activation {\n udev_sync = 0\n udev_rules = 0\n}\n' >/root/etc/lvm/lvmlocal.conf
echo 1 >/root/proc/sys/net/ipv4/conf/all/rp_filter # as on AlmaLinux
ip link set lo up
ip addr add "10.77.0.$lab_number/24" dev eth0
ip link set eth0 up
ip addr add "10.79.0.$lab_number/24" dev eth1
ip link set eth1 up

mount -o move /dev /root/dev
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8
# There is no udev, which would need seconds. So device mapper has to create the files in /dev itself.
export DM_DISABLE_UDEV=1
# The shell stays process 1, and reaps orphaned processes.
exec switch_root /root /bin/sh -c '
    "$lab_python" -I -S "$lab_agent" /dev/virtio-ports/agent &
    wait $!
    echo "the agent has ended" >/dev/console
    echo b >/proc/sysrq-trigger'
