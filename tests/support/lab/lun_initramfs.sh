#!/bin/busybox sh
# Starts a host with User-Mode Linux. Its root directory is that of the tests, below an overlay in its memory. Settings
# (lab_*) come from the kernel's command line.
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs dev /dev
for module in /mod/*; do insmod "$module"; done
mkdir -p /host /changes /root /dev/pts /dev/shm
mount -t hostfs none /host
mount -t tmpfs changes /changes
mkdir /changes/upper /changes/work
mount -t overlay -o lowerdir=/host,upperdir=/changes/upper,workdir=/changes/work overlay /root
mount -t proc proc /root/proc
mount -t sysfs sysfs /root/sys
mount -t tmpfs -o mode=755 run /root/run
mount -t tmpfs shm /dev/shm
mkdir -p /root/run/lock /root/usr/lib/modules /root/machine-files
mount -o bind "/host$lab_modules" /root/usr/lib/modules
mount -o bind /host/var/tmp /root/var/tmp # the images of nodes, and what the array keeps across a power failure
mount -o bind /host /root/machine-files   # for tests/support/soak/tracing.py
ln -s /proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin
ln -s fd/1 /dev/stdout
ln -s fd/2 /dev/stderr

echo "$lab_name" >/root/proc/sys/kernel/hostname
ip link set lo up
ip addr add "10.79.0.$lab_number/24" dev vec0
for path in 1 2; do ip addr add "10.90.$path.$lab_number/24" dev "vec$path"; done
for card in vec0 vec1 vec2; do ip link set $card up; done

mount -o move /dev /root/dev
export PATH=/usr/sbin:/usr/bin HOME=/root LC_ALL=C.UTF-8
# The shell stays process 1, and reaps orphaned processes.
exec /bin/switch_root /root /bin/sh -c '
    "$lab_python" -I -S "$lab_agent" "$lab_port" &
    wait $!
    echo "the agent has ended" >/dev/console'
