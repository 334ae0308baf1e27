#!/bin/sh
# Gives a virtual host what a new AlmaLinux host has: firewalld, NetworkManager, a strict reverse path filter, and no
# br_netfilter. firewalld is set up as after the installer. It ends when the services are ready; they end with the host.
set -eu
package=$(dirname "$0")/../../../packaging/rpm

echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter
for setting in /proc/sys/net/bridge/bridge-nf-call-*; do [ ! -e "$setting" ] || echo 0 >"$setting"; done

cp /etc/firewalld/firewalld.conf /run
for directory in /etc/firewalld /etc/NetworkManager /var/lib/NetworkManager; do mount -t tmpfs tmpfs $directory; done
mkdir /run/dbus /etc/firewalld/services
mv /run/firewalld.conf /etc/firewalld
cp -r "$package"/firewalld/* /etc/firewalld
cp "$package"/girginosvm.firewalld.xml /etc/firewalld/services/girginosvm.xml
sed 's|<forward/>|&<service name="girginosvm"/>|' /usr/lib/firewalld/zones/public.xml >/etc/firewalld/zones/public.xml
# The cards of a virtual host are veth devices, which NetworkManager would ignore. It must not ask for addresses on them.
cat >/etc/NetworkManager/NetworkManager.conf <<END
[main]
plugins=keyfile
no-auto-default=*
dns=none
hostname-mode=none
auth-polkit=false
[device]
match-device=driver:veth
managed=1
# The tests give this card its address while NetworkManager runs, which could remove it again.
[keyfile]
unmanaged-devices=interface-name:disks0
END

dbus-daemon --system --nopidfile
firewalld --nofork --nopid --log-target console &
# With a /sys that it cannot write, NetworkManager does not wait for udev.
unshare --mount sh -c 'mount -o remount,bind,ro /sys && exec NetworkManager --no-daemon' &

# Waits until a property of a service on the bus has a value.
await() {
    for _ in $(seq 600); do
        [ "$(busctl --auto-start=no call "$1" "$2" org.freedesktop.DBus.Properties Get ss "$1" "$3" 2>&1)" != "$4" ] || return 0
        sleep 0.2
    done
    echo "$1 has not started" >&2
    return 1
}
await org.fedoraproject.FirewallD1 /org/fedoraproject/FirewallD1 state 'v s "RUNNING"'
await org.freedesktop.NetworkManager /org/freedesktop/NetworkManager Startup 'v b false'
