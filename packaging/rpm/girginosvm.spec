# Packages the compiled program; packaging/rpm/build.sh passes the definitions gvm_*.
# It needs no macro that rpm of Debian 12 lacks, so the scriptlets of systemd are written out.

%global program /usr/libexec/girginosvm
# These are restarted by an upgrade and stopped by a removal. girginosvm-guests.service is not: that would end all VMs.
%global units girginosvm-guard.service girginosvm-raft.service girginosvm.service
# The sockets and the portal start, restart and stop with girginosvm.service. The package never restarts
# girginosvm-update.service: that installs the package.
%global systemd_helper /usr/lib/systemd/systemd-update-helper
%global selinux_module /usr/share/selinux/packages/girginosvm.cil
# The checksum of our definitions for firewalld, and the file with that of those which it has loaded.
%global firewalld_checksum %(cd %{gvm_files} && cat girginosvm.firewalld.xml firewalld/*/* | sha256sum | cut -c 1-64)
%global firewalld_loaded /var/lib/girginosvm/firewalld.loaded

# Keep the compiled files as they were tested.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# Libraries inside the program are neither offered to other packages nor required from them.
%global __provides_exclude_from ^%{program}/.*$
%global __requires_exclude ^(%{gvm_bundled})[(].*$
# The same input gives the same bytes.
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _buildhost localhost
%global _binary_payload w%{gvm_compression}.zstdio

Name:           girginosvm
Version:        %{gvm_version}
Release:        %{gvm_release}.el10
Summary:        VMs on a cluster of hosts, with a web panel
License:        LicenseRef-Proprietary
ExclusiveArch:  x86_64

Requires:       qemu-kvm
Requires:       qemu-img
Requires:       libvirt-daemon-driver-qemu
Requires:       libvirt-daemon-log
Requires:       libnbd
Requires:       nftables
Requires:       iproute
# These create the user qemu.
Requires(post): qemu-kvm
Requires(post): libvirt-daemon-driver-qemu
Requires(post): policycoreutils
Requires(post): systemd
Requires(preun): systemd
Requires(postun): policycoreutils
Requires(postun): systemd
Recommends:     libvirt-client
Recommends:     policycoreutils-python-utils
# For backups of VMs, and for destinations other than a directory. restic and rclone are in EPEL.
Recommends:     restic
Recommends:     rclone
Recommends:     libguestfs
# For storage pools on Ceph.
Recommends:     librbd1
Recommends:     qemu-kvm-block-rbd
Recommends:     libvirt-daemon-driver-secret
# For storage pools on empty disks.
Recommends:     lvm2
# For storage pools on NFS.
Recommends:     nfs-utils
# For storage pools on a LUN.
Recommends:     iscsi-initiator-utils
Recommends:     device-mapper-multipath
Recommends:     sg3_utils
# For encrypted storage pools. systemd-creds loads the libraries of tpm2-tss on a host with a TPM.
Recommends:     cryptsetup
Recommends:     tpm2-tss
# Installs virtio drivers in imported guests.
Recommends:     virt-v2v
# For encryption between nodes.
Recommends:     wireguard-tools
# For SMART in `storage health`.
Recommends:     smartmontools
# For sign-ins through LDAP, which run ldapsearch.
Recommends:     openldap-clients
Suggests:       firewalld

%description
girginosvm turns hosts into one virtualization platform: VMs, networks and
storage are controlled from any node, by command line, REST API or panel.

%install
cp -a %{gvm_shared}/. %{buildroot}
install -D -m 0644 %{gvm_files}/girginosvm.cil %{buildroot}%{selinux_module}
# The files in directories of other packages.
cd %{buildroot}
find usr -type d -name girginosvm -prune -o ! -type d -printf '/%%p\n' | sort >%{gvm_list}

%post
# The types of the directories have to be known before the directories are created.
semodule -X 200 -i %{selinux_module} ||
    echo "girginosvm: the SELinux module was not installed; VMs will not start while SELinux is enforcing" >&2
systemd-tmpfiles --create girginosvm.conf || :
restorecon -R /var/lib/girginosvm /run/girginosvm || :
# udev forgets what it has read from the disks of VMs, and deletes their links in /dev/disk.
if [ -S /run/udev/control ]; then
    udevadm control --reload || :
    udevadm trigger --subsystem-match=block --attr-match='dm/name=*-????????--????--????--????--????????????--*' || :
    udevadm trigger --subsystem-match=block --attr-match='loop/backing_file=*/????????-????-????-????-????????????-*' || :
fi
if [ $1 -eq 1 ]; then
    %{systemd_helper} install-system-units %{units} || :
fi
# During a reload firewalld drops most packets between nodes. With a guard of 0.3.0 that can cause a failover, so an
# upgrade avoids it.
loaded=
if [ $1 -gt 1 ] && [ -e %{firewalld_loaded} ]; then read -r loaded <%{firewalld_loaded} || :; fi
if [ "$loaded" != %{firewalld_checksum} ]; then
    if command -v firewall-cmd >/dev/null; then firewall-cmd --quiet --reload || :; fi
    echo %{firewalld_checksum} >%{firewalld_loaded} || :
fi

%preun
if [ $1 -eq 0 ]; then
    %{systemd_helper} remove-system-units %{units} girginosvm-update.path || :
    %{systemd_helper} remove-system-units girginosvm-file-check.timer girginosvm-file-check.service || :
fi

%postun
if [ $1 -ge 1 ]; then
    %{systemd_helper} mark-restart-system-units %{units} || :
else
    semodule -X 200 -r girginosvm || :
fi

%files -f %{gvm_list}
%{program}
%dir /etc/girginosvm
%config(noreplace) /etc/girginosvm/girginosvm.toml
%config /etc/drbd.d/girginosvm.res
/usr/share/girginosvm
%license /usr/share/licenses/girginosvm
