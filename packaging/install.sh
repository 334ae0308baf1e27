#!/bin/bash
# Installs girginosvm on AlmaLinux 10 or Debian 13, repairs an interrupted installation, or upgrades it. VMs keep running.
#
# main() at the end shows the order: first all checks, and nothing is changed if one fails; then the steps. Each step
# looks whether it is already done, so the same command continues after an interruption.
#
# The packages come from a bundle with a signed list of its files, SHA256SUMS. In the single file that `make bundle`
# writes, the bundle is behind this script. Otherwise it is the directory of this script.
#
# update.sh loads this file for its functions.
set -euo pipefail
umask 022
export LC_ALL=C.UTF-8 PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin

readonly USAGE="usage: bash $0 --mode=center|node|witness [OPTIONS]

  --mode=center               a node that also serves the cluster's panel on port 1997
  --mode=node                 a node that runs VMs
  --mode=witness              a small host that votes and runs no VMs
                              Without --mode, an installed girginosvm is upgraded or repaired.
center:
  --public-url URL            address of the panel (or GIRGINOSVM_CENTER_PUBLIC_URL); default: https://ADDRESS:1997
  --admin-email EMAIL         administrator; default: admin@local
  --admin-password-file FILE  file with the password; - is standard input; default: a one-time password is made
  --admin-password PASSWORD   the password itself; other users can read it in the list of processes
node, witness:
  --center URL                join the cluster of this node, such as https://192.0.2.11:1997
  --token-file FILE           file with a token from 'girginosvm cluster token create'; - is standard input
all:
  --node-name NAME            default: the host's name
  --address IP                address at which other nodes reach this one; default: the host's first address
  --key FINGERPRINT           accept only a bundle that this key has signed, in place of the installed key
  --bundle FILE               verify this other bundle with the installed key, then run its installer
  --check                     check host and bundle, and change nothing
  --skip-host-test            do not start a small VM to test the host (girginosvm selftest --host)
  --non-interactive           never ask"

readonly DATA=/var/lib/girginosvm
readonly KEPT=$DATA/installer                  # the installed bundle; further nodes are installed from it
readonly PREVIOUS=$DATA/installer.previous     # the bundle of the release before, to which the host can go back
readonly TRIAL=$DATA/installer.trial           # a package that is unpacked to be tried
readonly SOURCE=$DATA/installer.apt            # apt's source and lists for the packages in a bundle
readonly UPDATE=$DATA/update                   # the files of update.sh
NEW=$DATA/installer.new                        # the bundle that is being installed; update.sh can choose another
readonly VERIFIED=$DATA/installer.verified     # the bundle of --bundle
readonly UNFINISHED=$DATA/installer.unfinished # exists while packages are being installed
readonly TESTED=/run/girginosvm-install.tested # the last change of packages after which the program has worked
readonly FIRST_PASSWORD=$DATA/pki/first-password # until the first administrator has another one
readonly LOCK=/run/girginosvm-install.lock
readonly SETTINGS=/etc/girginosvm/girginosvm.toml
readonly LOG=/var/log/girginosvm-install.log

mode='' public_url=${GIRGINOSVM_CENTER_PUBLIC_URL:-} admin_email='' admin_password='' admin_password_file=''
center='' token='' token_file='' node_name='' address='' key='' bundle='' check='' ask=yes host_test=yes
problems=() arguments=()

say() { printf 'girginosvm: %s\n' "$*" >&2; }
warn() { say "warning: $*"; }
# Failures end with one line that has the reason: the panel of a center shows it.
fail() { say "$(echo "$*" | paste -sd ' ')"; exit 1; }
problem() { problems+=("$*"); }
has() { command -v "$1" >/dev/null; }
# shellcheck disable=SC1091
os_release() (. /etc/os-release && echo "${!1:-}")
installed() { [ -n "$(installed_releases)" ]; }
same_bundle() { cmp -s "$1/SHA256SUMS" "$2/SHA256SUMS"; }

# --- packages: both platforms have the same functions, and the rest of both scripts knows no package manager ---------
#
#   package_of, release_of, built_at BUNDLE   the package's file, its VERSION-RELEASE, and when it was made
#   is_newer A B                              compares versions or releases
#   installed_releases, installed_at          nothing if girginosvm is not installed
#   last_package_change                       a text that differs after each change of any package
#   package_obstacle                          why no package can be installed until the operator acts, if that is so
#   settle_package RELEASE                    succeeds if only this release is installed, and is undamaged
#   has_requirements BUNDLE                   whether it has the packages that ours requires
#   requirements_fault BUNDLE                 why those do not fit the packages of this host, if that is known
#   add_package BUNDLE                        installs or repairs it with what it requires, and restarts the services
#   unpack_package BUNDLE DIRECTORY           runs none of its scripts
#   test_package, replace_package BUNDLE      for an update: only our package, and no service is restarted
#   package_files, remove_unfinished FILE     the installed files; deletes what an interruption has left beside one

# shellcheck disable=SC2034 # update.sh uses UNPACKER
use_rpm() {
    readonly SYSTEM='AlmaLinux 10' KIND=RPM INSTALLER=dnf UNPACKER=rpm SSH_PACKAGE=openssh IP_PACKAGE=iproute
    readonly PACKAGE_LOCK='rpm[.]lock$' LOCKED='transaction lock' LOG_LINES=5

    package_of() { echo "$1"/packages/girginosvm-[0-9]*.rpm; }
    release_of() { rpm -qp --nosignature --qf '%{VERSION}-%{RELEASE}' "$(package_of "$1")" 2>/dev/null; }
    built_at() { rpm -qp --nosignature --qf '%{BUILDTIME}' "$(package_of "$1")"; }
    is_newer() { [ "$(rpm --eval "%{lua:print(rpm.vercmp('$1', '$2'))}")" = 1 ]; }
    installed_releases() { ! rpm -q girginosvm >/dev/null 2>&1 || rpm -q --qf '%{VERSION}-%{RELEASE}\n' girginosvm; }
    installed_at() { rpm -q --qf '%{INSTALLTIME}' girginosvm; }
    last_package_change() { rpm -qa --qf '%{INSTALLTID}\n' | sort -n | tail -n 1; }
    package_obstacle() { :; }
    has_requirements() { [ -d "$1/packages/repodata" ]; }
    requirements_fault() { :; }
    package_files() { rpm -ql girginosvm; }
    remove_unfinished() { rm -f "$1;"????????; }

    settle_package() {
        local old
        rpm -q "girginosvm-$1" >/dev/null || return 1
        # An interrupted upgrade leaves the old package beside the new one.
        for old in $(installed_releases | grep -vxF "$1"); do
            rpm -e "girginosvm-$old" >>$LOG 2>&1 || fail "rpm could not remove girginosvm-$old: $(tail -n 5 $LOG)"
        done
        [ "$(rpm -V girginosvm | grep -cv ' c /')" = 0 ] # changed settings (c) are no damage
    }

    add_package() {
        local action=install options=(-y --setopt=localpkg_gpgcheck=0)
        ! rpm -q "girginosvm-$(release_of "$1")" >/dev/null || action=reinstall
        ! has_requirements "$1" || options+=("--disablerepo=*" "--repofrompath=girginosvm-bundle,file://$1/packages"
            --refresh --setopt=girginosvm-bundle.gpgcheck=0)
        to_its_end dnf "${options[@]}" $action "$(package_of "$1")"
    }

    unpack_package() {
        rpm --install --root "$2" --nodeps --noscripts --notriggers --noplugins --nosignature "$(package_of "$1")"
    }

    test_package() { replace_package "$1" --test; }

    # --nopostun: the package would restart all services at once.
    # _flush_io: each file is on the disk before it replaces the old one, so that a power failure leaves no empty unit.
    replace_package() {
        timeout -v -k 10 600 rpm --upgrade --oldpackage --replacepkgs --nosignature --nopostun \
            --define '_flush_io 1' "${@:2}" "$(package_of "$1")"
    }
}

# shellcheck disable=SC2034
use_deb() {
    readonly SYSTEM='Debian 13' KIND=deb INSTALLER=apt UNPACKER=dpkg SSH_PACKAGE=openssh-client IP_PACKAGE=iproute2
    readonly PACKAGE_LOCK='/dpkg/lock(-frontend)?$' LOCKED='locked by' LOG_LINES=12
    # Nothing asks a question, a changed configuration file stays, and needrestart restarts no service.
    export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none APT_LISTBUGS_FRONTEND=none
    export UCF_FORCE_CONFFOLD=1 NEEDRESTART_SUSPEND=1
    DPKG=(dpkg --force-confdef --force-confold --refuse-unsafe-io)
    APT=(apt-get -q -y --no-install-recommends --no-remove --allow-downgrades -o DPkg::Lock::Timeout=600
        -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold)
    # With these, apt neither reads nor writes the host's sources, lists and caches.
    NO_SOURCES=(-o Dir::Etc::SourceList=/dev/null -o Dir::Etc::SourceParts=/dev/null -o APT::Default-Release=
        -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= -o APT::Sandbox::User=root)
    BUNDLE_SOURCE=("${NO_SOURCES[@]}" -o "Dir::Etc::SourceList=$SOURCE/sources.list" -o "Dir::State::Lists=$SOURCE/lists")

    package_of() { echo "$1"/packages/girginosvm_[0-9]*.deb; }
    release_of() { dpkg-deb --field "$(package_of "$1")" Version 2>/dev/null; }
    built_at() { head -c 36 "$(package_of "$1")" | tail -c 12 | tr -d ' '; } # the time of the archive's first member
    is_newer() { dpkg --compare-versions "$1" gt "$2"; }
    installed_releases() { ! is_present girginosvm || dpkg_field girginosvm Version; }
    installed_at() { dpkg_field girginosvm db-fsys:Last-Modified; }
    last_package_change() { stat -c %y /var/lib/dpkg/status; }
    has_requirements() { [ -f "$1/packages/debian/Packages" ]; }
    package_files() { dpkg-query --listfiles girginosvm | grep '^/'; }
    remove_unfinished() { rm -f "$1.dpkg-new" "$1.dpkg-tmp"; }
    unpack_package() { dpkg-deb --extract "$(package_of "$1")" "$2"; }

    package_obstacle() {
        local others
        others=$(unfinished_packages | { grep -vx girginosvm || :; } | paste -sd ' ')
        if [ "$(dpkg_field girginosvm db:Status-Want)" = hold ]; then
            echo "the package girginosvm is held; release it with: apt-mark unhold girginosvm"
        elif [ -n "$others" ] && [ ! -e $UNFINISHED ]; then # the installer repairs only what it has begun itself
            echo "dpkg has not finished the installation of $others; complete it with: dpkg --configure -a; apt-get --fix-broken install"
        fi
    }

    settle_package() {
        [[ $(installed_releases) == "$1" && -z $(unfinished_packages) ]] &&
            # Changed settings (c) are no damage, and dpkg may be set up to leave documentation out.
            [ "$(dpkg --verify girginosvm | grep -cvE ' c /| /usr/share/(doc|man)/')" = 0 ]
    }

    write_source() {
        rm -rf $SOURCE
        mkdir -p $SOURCE/lists/partial
        echo "deb [trusted=yes] file:$1/packages/debian ./" >$SOURCE/sources.list
    }

    # Some packages, such as those of systemd, need each other in exactly the same version.
    requirements_fault() {
        local output removed
        has_requirements "$1" && [ -z "$(package_obstacle)$(unfinished_packages)$(ls /var/lib/dpkg/updates)" ] || return 0
        write_source "$1"
        apt-get -q "${BUNDLE_SOURCE[@]}" update </dev/null >/dev/null 2>&1 || return 0 # add_package logs why
        if output=$("${APT[@]}" "${BUNDLE_SOURCE[@]}" -o APT::Get::Remove=true --simulate install "$(package_of "$1")" 2>&1); then
            removed=$(awk '$1 == "Remv" { print $2 }' <<<"$output" | paste -sd ' ')
            [ -z "$removed" ] || echo "apt would have to remove $removed, because the bundle has no matching version;" \
                "add these names to the download of the required packages, and make the bundle again"
        else
            echo "the packages in the bundle do not fit those of this host, which may be newer" \
                "($(unmet_requirements "$output" | xargs -d '\n' | tr -s ' ' | sed 's/^ //'));" \
                "download the required packages again, and make the bundle again"
        fi
    }

    add_package() {
        local package unread sources=() wanted=() had_rpcbind=''
        ! is_present rpcbind || had_rpcbind=yes
        package=$(package_of "$1")
        if has_requirements "$1"; then
            write_source "$1"
            sources=("${BUNDLE_SOURCE[@]}")
        fi
        # If a repository does not answer, the installation shows whether it is needed.
        unread=$(apt-get -q "${sources[@]}" update </dev/null 2>&1 | tee -a $LOG |
            awk '/^[EW]: Failed to fetch / && !found++ { print $5 }') || :
        set -- "${APT[@]}" "${sources[@]}" install

        # After an interruption, apt installs nothing new until each package is configured and has what it requires.
        if [ -n "$(unfinished_packages)$(ls /var/lib/dpkg/updates)" ]; then
            # apt could not unpack our package again, which no source has.
            [[ $(unfinished_packages) != *girginosvm* ]] || to_its_end "${DPKG[@]}" --unpack "$package" || return
            to_its_end "${DPKG[@]}" --configure --pending || :
            to_its_end "$@" --fix-broken || return
        fi

        set -- "$@" --reinstall "$package"
        [ -z "$unread" ] || "$@" --simulate >>$LOG 2>&1 ||
            fail "apt cannot read $unread, and does not find the required packages; correct the host's sources of apt, or use" \
                "a bundle that has these packages (make bundle DEPS=...), and run the installer again; details are in $LOG"
        [ -e $KEPT ] || mapfile -t wanted < <(recommended_packages "$package" "${sources[@]}")
        if [ ${#wanted[@]} -gt 0 ] && ! "$@" --simulate "${wanted[@]}" >/dev/null 2>&1; then
            ! "$@" --simulate >/dev/null 2>&1 ||
                warn "apt cannot install all of these recommended packages, so it installs none of them: ${wanted[*]}"
            wanted=()
        fi
        to_its_end "$@" "${wanted[@]}" || return
        # nfs-common brings rpcbind, which NFS 4 does not need. It would listen on all addresses, and there is no firewall.
        if [ -z "$had_rpcbind" ] && is_present rpcbind; then
            to_its_end systemctl disable --now rpcbind.socket rpcbind.service || warn "rpcbind listens on port 111"
        fi
    }

    # dpkg would notice a missing requirement only after it has replaced the files.
    test_package() {
        local holder obstacle output
        holder=$(lock_holder) obstacle=$(package_obstacle)
        [ -z "$holder" ] || { echo "its database is $LOCKED $holder"; return 1; }
        [ -z "$obstacle" ] || { echo "$obstacle"; return 1; }
        output=$("${APT[@]}" "${NO_SOURCES[@]}" --simulate install "$(package_of "$1")" 2>&1) ||
            { unmet_requirements "$output"; return 1; }
    }

    replace_package() {
        GIRGINOSVM_NO_RESTART=1 timeout -v -k 10 600 "${DPKG[@]}" --install "$(package_of "$1")" || return
        # An interruption may have hit a trigger of another package, such as that of man-db.
        timeout -v -k 10 600 "${DPKG[@]}" --configure --pending || :
    }
}

dpkg_field() { dpkg-query --show --showformat "\${$2}\n" "$1" 2>/dev/null || :; }
is_present() { [[ $(dpkg_field "$1" db:Status-Status) =~ ^(installed|unpacked|half-|triggers-) ]]; }
# Prints the lines of this output of apt that say why it has failed.
unmet_requirements() { grep -E '(Depends|Conflicts|Breaks): ' <<<"$1" || grep '^E: ' <<<"$1" || echo "$1"; }
unfinished_packages() {
    dpkg-query --show --showformat '${db:Status-Status} ${db:Status-Eflag} ${binary:Package}\n' |
        awk '$1 ~ /^(unpacked|half-)/ || $2 != "ok" { print $3 }'
}

# recommended_packages DEB [OPTIONS OF APT]: prints those that the deb recommends, the host lacks, and apt can find.
# apt itself would add all that these and the required packages recommend, too.
recommended_packages() {
    local name names=()
    for name in $(dpkg-deb --field "$1" Recommends | tr , '\n' | awk '{ print $1 }'); do
        is_present "$name" || names+=("$name")
    done
    [ ${#names[@]} = 0 ] || apt-cache "${@:2}" policy "${names[@]}" |
        awk '/^[^ ]/ { sub(/:$/, ""); name = $0 } $1 == "Candidate:" && $2 != "(none)" { print name }'
}

# In a session of its own, a package manager also ends its work if this script is killed or the connection is lost.
to_its_end() { setsid --wait "$@" </dev/null >>$LOG 2>&1; }

# Prints the program that is changing packages, if one is.
lock_holder() {
    lslocks --notruncate --noheadings --output COMMAND,PID,PATH |
        awk -v lock="$PACKAGE_LOCK" '$3 ~ lock && !found++ { print $1 " (process " $2 ")" }'
}

if [ "$(os_release ID)" = debian ]; then use_deb; else use_rpm; fi

# Prints why girginosvm is not for this system, if it is not.
system_fault() {
    local version sign=''
    version=$(os_release VERSION_ID)
    case "$(uname -m) ${version%%.*} $(os_release PLATFORM_ID) $(os_release ID) $(os_release ID_LIKE) " in
    'x86_64 '*' platform:el10 '* | 'x86_64 10 '*' rhel '*) return ;;
    'x86_64 13  debian '*) ;;
    *)
        echo "this host has $(os_release PRETTY_NAME) on $(uname -m); AlmaLinux 10 or Debian 13 on x86_64 is required, so" \
            "upgrade this host to one of them, or install one anew"
        return
        ;;
    esac
    [[ $(uname -r) != *-pve ]] || sign="the kernel $(uname -r)"
    [ ! -e /etc/pve ] || sign='the directory /etc/pve'
    ! is_present proxmox-ve || sign='the package proxmox-ve'
    ! is_present pve-manager || sign='the package pve-manager'
    [ -z "$sign" ] || echo "this host is part of Proxmox VE (it has $sign), which has its own QEMU and manages the" \
        "same VMs, disks and networks; install girginosvm on a new Debian 13, and import the VMs there"
}

# Prints that a verified bundle is for the other platform, if it is.
bundle_fault() {
    [ -f "$(package_of "$1")" ] || echo "the bundle has no package for $SYSTEM; use a bundle that contains the $KIND"
}

# --- arguments -------------------------------------------------------------------------------------------------------

read_arguments() {
    local name value
    while [ $# -gt 0 ]; do
        name=${1%%=*}
        case $name in
        --check) check=yes arguments+=("$1"); shift; continue ;;
        --non-interactive) ask='' arguments+=("$1"); shift; continue ;;
        --skip-host-test) host_test='' arguments+=("$1"); shift; continue ;;
        -h | --help) echo "$USAGE"; exit 0 ;;
        esac
        value=''
        if [[ $1 == *=* ]]; then
            value=${1#*=}
        elif [[ ${2:-} != --* ]]; then
            value=${2:-}
            [ $# -lt 2 ] || shift
        fi
        shift
        [ "$name" = --bundle ] || arguments+=("$name=$value")
        case $name in
        --mode) mode=$value ;;
        --public-url) public_url=$value ;;
        --admin-email) admin_email=$value ;;
        --admin-password) admin_password=$value; warn "other users can read --admin-password; --admin-password-file is safer" ;;
        --admin-password-file) admin_password_file=$value ;;
        --center) center=$value ;;
        --token-file) token_file=$value ;;
        --node-name) node_name=$value ;;
        --address) address=$value ;;
        --key) key=$value ;;
        --bundle) bundle=$value ;;
        *) problem "unknown option $name; --help lists all"; continue ;;
        esac
        [ -n "$value" ] || problem "$name needs a value"
    done
}

# Reads the first line of a file, or of standard input.
read_secret() {
    if [ "$1" = - ]; then head -n 1; else head -n 1 -- "$1" 2>/dev/null; fi
}

read_secrets() {
    local again
    if [ -n "$token_file" ]; then
        token=$(read_secret "$token_file") || :
        [ -n "$token" ] || problem "--token-file $token_file has no token"
    fi
    if [ -n "$admin_password_file" ]; then
        admin_password=$(read_secret "$admin_password_file") || :
        [ -n "$admin_password" ] || problem "--admin-password-file $admin_password_file has no password"
    elif [ "$mode" = center ] && [ -z "$admin_password$check" ] && [ -n "$ask" ] && [ -t 0 ] &&
        { [ ! -e $DATA/db ] || [ -e $FIRST_PASSWORD ]; }; then
        read -rsp "New password of ${admin_email:-admin@local} (Enter: a one-time password is made): " admin_password
        read -rsp $'\nThe same password again: ' again
        echo >&2
        [ "$admin_password" = "$again" ] || problem "the two passwords differ"
    fi
}

# --- checks: they change nothing and find all problems at once -------------------------------------------------------

check_arguments() {
    case $mode in
    center)
        [ -z "$center$token_file" ] || problem "--center and --token-file are for --mode=node and witness"
        [ -z "$public_url" ] || [[ $public_url =~ ^https://[][A-Za-z0-9.:-]+/?$ ]] ||
            problem "the public URL $public_url is not an https URL without a path, such as https://center.example.net:1997"
        [ -z "$admin_email" ] || [[ $admin_email =~ ^[^@[:space:]]+@[^@[:space:]]+$ ]] ||
            problem "--admin-email $admin_email is not an e-mail address"
        [ -z "$admin_password" ] || [ ${#admin_password} -ge 12 ] ||
            problem "the administrator's password has fewer than 12 characters"
        [ -z "$admin_email" ] || [ -n "$admin_password" ] || [ "$admin_email" = admin@local ] ||
            problem "--admin-email needs a password: add --admin-password-file"
        ;;
    node | witness)
        [ -z "$admin_email$admin_password" ] || problem "--admin-email and --admin-password are for --mode=center"
        [ -z "$center" ] || [[ $center =~ ^https://[][A-Za-z0-9.:-]+/?$ ]] ||
            problem "--center $center is not an https URL without a path, such as https://192.0.2.11:1997"
        [ -z "$center" ] || [ -n "$token_file" ] || problem "--center needs --token-file"
        [ -z "$token_file" ] || [ -n "$center" ] || problem "--token-file needs --center"
        ;;
    '') installed || problem "--mode is missing: center, node or witness" ;;
    *) problem "--mode=$mode is not center, node or witness" ;;
    esac
    [[ $node_name =~ ^[A-Za-z0-9.-]*$ ]] || problem "--node-name $node_name has other characters than letters, digits, . and -"
    [[ $address =~ ^[0-9A-Fa-f.:]*$ ]] || problem "--address $address is not an IP address"
}

check_host() {
    local directory free port user fault
    fault=$(system_fault)
    [ -z "$fault" ] || problem "$fault"
    has ip && has ss || problem "the programs ip and ss are missing; install them with: $INSTALLER install $IP_PACKAGE"
    [ -d /run/systemd/system ] || problem "systemd does not run; girginosvm cannot be installed in a container"
    for directory in /usr "$([ -d $DATA ] && echo $DATA || echo /var/lib)"; do
        free=$(($(df --output=avail -m "$directory" | tail -n 1)))
        [ "$free" -ge 3000 ] || problem "$directory has $free MB of free space; 3000 MB are required"
    done
    if has ss && ! systemctl is-active --quiet girginosvm-raft && ! systemctl is-active --quiet girginosvm; then
        for port in 1995 1996 1997; do
            user=$(ss -Hltnp "sport = :$port" | sed 's/.*users:((\([^)]*\)).*/\1/;q')
            [ -z "$user" ] || problem "TCP port $port is used by another program: $user"
        done
    fi
    user=$(lock_holder)
    if [ -n "$user" ]; then fault="$user is changing packages; wait until it has ended"; else fault=$(package_obstacle); fi
    [ -z "$fault" ] || problem "$fault"
    [ ! -e $UPDATE/request ] || grep -qsx action=verify $UPDATE/request ||
        problem "an update of this host has not ended; it continues with: systemctl start girginosvm-update"
    [ "$(timedatectl show --property=NTPSynchronized --value 2>/dev/null)" = yes ] ||
        warn "the clock is not synchronized; it shows $(date). Use chrony or systemd-timesyncd, with a time server that all nodes reach"
    [ -n "$address" ] || [[ $(hostname -I) =~ [0-9] ]] ||
        problem "the host has no IP address; other nodes and users reach a node at a fixed address of its network"
    ! has ip || check_lease
    check_size
}

# Prints the value of a text setting in the settings file, if it has one.
setting() { sed -n "s/^$1 *= *[\"']\([^\"']*\)[\"'].*/\1/p" $SETTINGS 2>/dev/null || :; }

# Prints the address at which other nodes reach this one. A new node takes the host's first IPv4 address.
node_address() {
    local found=${address:-$(setting address)}
    [ -n "$found" ] || found=$(own_address | tr -d '[]') || :
    [ -n "$found" ] || found=$(ip -o -4 address show scope global | awk -F '[ /]+' 'NR == 1 { print $4 }')
    echo "$found"
}

# The default of both systems' installation is DHCP.
check_lease() {
    local own
    own=$(node_address)
    [ -z "$own" ] || [ -z "$(ip -o address show to "$own" dynamic 2>/dev/null)" ] ||
        warn "the address $own is a lease, but the address of a node must never change. Make it a static address," \
            "or reserve it in the DHCP server"
}

# Whether the cluster to join answers, and has the same time.
check_center() {
    local date='' difference
    [[ $mode != center && $center == https://* ]] || return 0
    if has curl; then
        date=$(curl -ksI --noproxy '*' --max-time 10 "$center" | tr -d '\r' | sed -n 's/^date: //Ip') || :
    elif [[ $center =~ ^https://\[?([^]/]*[^]/:])\]?:([0-9]+)/?$ || $center =~ ^https://\[?([^]/]*) ]]; then
        # Debian gets curl only with our package. Without it, the clocks are not compared.
        ! timeout 10 bash -c ': <"/dev/tcp/$1/$2"' - "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]:-443}" 2>/dev/null || return 0
    fi
    if [ -z "$date" ]; then
        problem "$center does not answer; check the address, and that its firewall lets this host connect"
        return
    fi
    difference=$(($(date +%s) - $(date -d "$date" +%s)))
    [ ${difference#-} -le 30 ] || warn "the clocks of this host and of $center differ by ${difference#-} seconds"
}

# Warns if the host is smaller than the manual's minimum.
check_size() {
    local cores memory disk
    case $mode in
    center) cores=4 memory=8 disk=50 ;;
    node) cores=8 memory=16 disk=240 ;;
    *) return 0 ;;
    esac
    [ "$(nproc)" -ge $cores ] || warn "the host has $(nproc) CPU cores; $cores are recommended for a $mode"
    # The kernel keeps a part of the memory, and file systems a part of the disk.
    [ "$(awk '/^MemTotal/ { print int($2 / 1000000) }' /proc/meminfo)" -ge $((memory * 9 / 10)) ] ||
        warn "the host has less than $memory GB of memory, which are recommended for a $mode"
    [ "$(df --output=size -B 1000000000 /var/lib | tail -n 1)" -ge $((disk * 9 / 10)) ] ||
        warn "/var/lib has less than $disk GB, which are recommended for a $mode"
    [ -c /dev/kvm ] || warn "there is no /dev/kvm, so VMs will be very slow; switch on VT-x or AMD-V in the firmware"
}

# Finds the files behind a script that `make bundle` has made. There, lines "#file SIZE NAME" and "#archive" follow
# this text, and then the files. (AlmaLinux 10 has no tar in its minimal installation.)
declare -A offsets=() sizes=()
find_files() {
    local line entry offset
    line=$(grep -anxm 1 '#archive' "$1" | cut -d: -f1) || return 0
    offset=$(head -n "$line" "$1" | wc -c)
    while read -r entry; do
        [[ $entry =~ ^#file\ ([0-9]{1,12})\ ([A-Za-z0-9._+~^/-]+)$ ]] || continue
        offsets[${BASH_REMATCH[2]}]=$offset
        sizes[${BASH_REMATCH[2]}]=${BASH_REMATCH[1]}
        offset=$((offset + BASH_REMATCH[1]))
    done < <(head -n "$line" "$1" | grep -a '^#file ')
}

# Copies one file of the bundle to $NEW.
take_file() {
    mkdir -p "$(dirname "$NEW/$2")"
    if [ ${#sizes[@]} -gt 0 ]; then
        dd if="$1" of="$NEW/$2" bs=1M iflag=skip_bytes,count_bytes skip="${offsets[$2]:-}" count="${sizes[$2]:-}" status=none
    else
        cp -- "$(dirname "$1")/$2" "$NEW/$2"
    fi 2>&1
}

# Copies the bundle to a directory that only root can write, and verifies it there. Prints the reason if it is refused.
open_bundle() {
    local source=${bundle:-$0} name signer fingerprint trusted
    [ -f "$source" ] || { echo "$source is not a file; download the installer to a file, and run: bash FILE"; return 1; }
    has ssh-keygen || { echo "ssh-keygen, which verifies the bundle, is missing; install it with: $INSTALLER install $SSH_PACKAGE"; return 1; }
    rm -rf $NEW
    mkdir -p $NEW
    find_files "$source"
    for name in SHA256SUMS SHA256SUMS.sig signer.pub; do
        take_file "$source" $name || { echo "($source has no bundle, or it cannot be copied to $NEW)"; return 1; }
    done

    # One key, and no other words that ssh-keygen would understand: what is compared is also what verifies.
    signer=$(grep -xE -m 1 '[a-z0-9@.-]+ [A-Za-z0-9+/=]+' $NEW/signer.pub) || :
    fingerprint=$(ssh-keygen -lf - <<<"$signer" 2>/dev/null | cut -d' ' -f2) || { echo "the bundle has no valid key"; return 1; }
    trusted=${key:-$fingerprint}
    if [ -z "$key" ] && [ -e $KEPT/signer.pub ]; then
        trusted=$(ssh-keygen -lf $KEPT/signer.pub | cut -d' ' -f2)
    elif [ -z "$key" ] && [ -n "$bundle" ]; then
        echo "there is no installed key to verify $bundle with; add --key FINGERPRINT"
        return 1
    fi
    if [ "$fingerprint" != "$trusted" ]; then
        echo "the bundle is signed with the key $fingerprint, not with $trusted; if that is right, add --key $fingerprint"
        return 1
    fi
    if ! ssh-keygen -q -Y verify -n girginosvm-bundle -I girginosvm -s $NEW/SHA256SUMS.sig \
        -f <(echo "girginosvm $signer") <$NEW/SHA256SUMS >/dev/null 2>&1; then
        echo "the bundle was changed: the signature of its list of files is wrong; copy it again"
        return 1
    fi

    # From here on the names are trusted.
    while read -r _ name; do
        take_file "$source" "$name" || { echo "(the bundle cannot be copied to $NEW)"; return 1; }
    done <$NEW/SHA256SUMS
    if ! (cd $NEW && sha256sum --check --status --strict SHA256SUMS) ||
        { [ ${#sizes[@]} -gt 0 ] && ! sed '/^#file /Q' "$source" 2>/dev/null | cmp -s - $NEW/install.sh; }; then
        echo "the bundle was changed: its files differ from the signed list; copy it again"
        return 1
    fi
    say "the bundle is signed by $fingerprint"
}

# Unpacks the package of a bundle into $TRIAL, and asks its program whether it can use the node's settings and database.
# Prints the reason if not; the exit code is 5 if the database is too new. (A minimal AlmaLinux has no tar.)
try_release() (
    local variable status=0
    rm -rf $TRIAL
    mkdir $TRIAL
    unpack_package "$1" $TRIAL 2>&1 || return 1
    while read -rd '' variable; do # settings from the unit of the service
        export "${variable?}"
    done < <(grep -sz '^GIRGINOSVM_' "/proc/$(systemctl show -P MainPID girginosvm)/environ")
    timeout -k 10 600 $TRIAL/usr/bin/girginosvm __check-release $TRIAL 2>&1 </dev/null || status=$?
    [ $status -lt 124 ] || { echo "its program has hung or crashed with the node's data (exit code $status)"; return 1; }
    return $status
)

# Compares the package in the bundle with the installed one, and with the clock. Only a kept bundle may be older.
check_release() {
    local new built old reason
    reason=$(bundle_fault $NEW)
    [ -z "$reason" ] || { problem "$reason"; return; }
    new=$(release_of $NEW) built=$(built_at $NEW)
    for old in $(installed_releases); do
        if ! is_newer "$old" "$new"; then
            continue
        elif ! same_bundle $NEW $PREVIOUS && ! same_bundle $NEW $KEPT; then
            problem "girginosvm $old is installed, which is newer than $new in this bundle"
        elif ! reason=$(try_release $NEW); then
            problem "this host cannot go back to $new: $reason"
        fi
    done
    reason=$(requirements_fault $NEW)
    [ -z "$reason" ] || problem "$reason"
    [ "$(date +%s)" -ge "$built" ] ||
        problem "the clock is wrong: it shows $(date), before this release was made; set it with timedatectl set-time"
}

find_problems() {
    local reason
    check_arguments
    check_host
    check_center
    if [ "$(id -u)" != 0 ]; then
        problem "root is required; run it with sudo"
    elif reason=$(open_bundle); then
        [ -n "$(system_fault)" ] || check_release
    else
        problem "$reason"
    fi
}

# --- steps: each does nothing if it is already done ------------------------------------------------------------------

install_packages() {
    local release origin="the host's repositories"
    release=$(release_of $NEW)
    if settle_package "$release" && [ ! -e $UNFINISHED ]; then
        say "girginosvm $release is installed"
        return
    fi
    ! has_requirements $NEW || origin='the bundle'
    say "installing girginosvm $release, and what it requires from $origin (log: $LOG)"
    touch $UNFINISHED
    sync $DATA
    add_package $NEW ||
        fail "$INSTALLER could not install the packages; correct this, and run the installer again: $(tail -n $LOG_LINES $LOG)"
    rm $UNFINISHED
}

# Whether the program works with the libraries of this host. A service would only end, again and again.
test_program() {
    local output change
    change=$(last_package_change)
    if grep -qsxF "$change" $TESTED; then return; fi
    say "checking the installed program"
    output=$(girginosvm selftest 2>&1 </dev/null | tee -a $LOG) ||
        fail "the installed program does not work on this host; correct this, and run the installer again:" \
            "$(grep -m 1 FAILED <<<"$output" || tail -n 1 <<<"$output")"
    echo "$change" >$TESTED
}

# Writes one line of the settings file.
set_setting() {
    if grep -qxF "$1 = $2" $SETTINGS; then return; fi
    say "setting $1 = $2 in $SETTINGS"
    (umask 077 && { grep -v "^$1 *=" $SETTINGS || :; echo "$1 = $2"; } >$SETTINGS.new)
    mv $SETTINGS.new $SETTINGS
}

write_settings() {
    [ -e $SETTINGS ] || install -D -m 600 /dev/null $SETTINGS
    [ -z "$node_name" ] || set_setting node_name "\"$node_name\""
    [ "$mode" != witness ] || address=$(node_address) # a witness does not examine its host, so it would find none
    [ -z "$address" ] || set_setting address "\"$address\""
    [ "$mode" != witness ] || set_setting witness true
}

# Prints firewalld's zone for packets from the subnet of this address of the host. A zone with that subnet as its
# source comes before the zone of the device.
zone_of() {
    local device subnet
    device=$(ip -o address show to "$1" 2>/dev/null | awk 'NR == 1 { print $2 }') || :
    subnet=$(ip -o route show match "$1" proto kernel 2>/dev/null | awk 'NR == 1 { print $1 }') || :
    { [ -n "$subnet" ] && firewall-cmd --get-zone-of-source="$subnet" 2>/dev/null; } ||
        { [ -n "$device" ] && firewall-cmd --get-zone-of-interface="$device" 2>/dev/null; } ||
        firewall-cmd --get-default-zone
}

# Prints the name of a firewall other than firewalld and ours that drops packets to this host, if there is one.
other_firewall() {
    if [[ $(ufw status 2>/dev/null) == 'Status: active'* ]]; then echo ufw; return; fi
    { nft list ruleset 2>/dev/null || :; } | awk '
        $1 == "table" { table = $2 " " $3 }
        $1 == "chain" { chain = table " " $2 }
        table ~ /^(bridge|netdev|arp) | girginosvm/ { next }
        / hook input / { reached[chain] = 1 }
        /[ \t](drop|reject)([ ;,]|$)|"REJECT"/ { drops[chain] = 1 }
        { for (i = 1; i < NF; i++) if ($i == "jump" || $i == "goto") { from[++n] = chain; to[n] = table " " $(i + 1); sub(/,$/, "", to[n]) } }
        END {
            for (depth = 0; depth < 16; depth++) for (i = 1; i <= n; i++) if (from[i] in reached) reached[to[i]] = 1
            for (chain in reached) if (chain in drops) { split(chain, name, " "); print "nftables (table " name[1] " " name[2] ")"; exit }
        }'
}

open_firewall() {
    local own zone other
    local ports="TCP ports 80, 1995 to 1998, 7789 to 7988, 49152 to 49215 and UDP ports 1995, 4789"
    if ! firewall-cmd --state >/dev/null 2>&1; then
        other=$(other_firewall)
        [ -z "$other" ] || warn "the firewall $other drops packets to this host; it has to let in $ports," \
            "and for encryption UDP ports 7789, 7790, without a condition such as 'ct state new'"
        return
    fi
    for own in "$(node_address)" $(setting replication_address); do
        zone=$(zone_of "$own")
        if firewall-cmd --quiet --zone="$zone" --query-service=girginosvm; then
            say "firewalld has the ports open in the zone $zone, which has the address $own"
        else
            say "opening $ports in firewalld (service girginosvm), in the zone $zone, which has the address $own"
            firewall-cmd --quiet --permanent --zone="$zone" --add-service=girginosvm
            # A reload drops packets between nodes. It is needed only if firewalld has not read our service yet.
            firewall-cmd --quiet --zone="$zone" --add-service=girginosvm || firewall-cmd --quiet --reload
        fi
    done
}

# A DRBD that was loaded before the package was installed lacks the options of girginosvm.modprobe. The argument is the
# directory of the module's parameters. DRBD 8 and early releases of DRBD 9 lack one of them.
set_drbd_options() {
    local option file
    [ -d "$1" ] || return 0
    for option in $(modprobe --showconfig | sed -n 's/^options drbd //p'); do
        file=$1/${option%%=*}
        [[ $option == usermode_helper=* || $option == max_parallel_resyncs=* ]] || continue
        [[ -e $file && $(<"$file") != "${option#*=}" ]] || continue
        say "setting $option in the loaded DRBD module"
        printf %s "${option#*=}" >"$file" || warn "DRBD gets the option $option only at the next boot"
    done
}

# Whether both services started after the last change of program and settings.
services_are_current() {
    local service started changed
    for service in girginosvm-raft girginosvm; do
        systemctl is-active --quiet "$service" || return 1
        started=$(systemctl show --timestamp=unix --property=ExecMainStartTimestamp --value "$service")
        for changed in "$(installed_at)" "$(stat -c %Y $SETTINGS)"; do
            [ "${started#@}" -gt "$changed" ] || return 1
        done
    done
}

start_services() {
    systemctl enable --quiet girginosvm-raft girginosvm
    if services_are_current; then
        say "the services run"
    else
        say "starting the services"
        sleep 1 # the times that services_are_current compares are in seconds
        systemctl reset-failed girginosvm-raft girginosvm
        systemctl restart --no-block girginosvm-raft girginosvm
    fi
    # A new node enters its address as the last thing. An upgrade of a large database takes minutes.
    until services_are_current && [ -n "$(own_address)" ]; do
        if [ $SECONDS -gt 900 ] || systemctl show --property=NRestarts girginosvm-raft girginosvm | grep -q '=[3-9]'; then
            fail "the services do not start; correct this, and run the installer again:" \
                "$(journalctl --quiet --output=cat --lines=1 --unit=girginosvm-raft --unit=girginosvm |
                    sed 's/.*"detail":"\([^"]*\)".*/\1/')"
        fi
        sleep 0.5
    done
}

# The address of this node ("here") in the list of members, as in a URL.
own_address() {
    girginosvm membership status --format json 2>/dev/null |
        sed -n '/"api":/h; /"here": true/{x; s/.*"api": "\(.*\):[0-9]*".*/\1/p}'
}

# Starts a small VM. This comes before the join, so that a host which cannot run VMs gets none from a cluster.
test_host() {
    local output status=0 line result
    [[ -n $host_test && $mode != witness ]] || return 0
    say "testing this host with a small VM"
    output=$(girginosvm selftest --host 2>&1 </dev/null | tee -a $LOG) || status=$?
    result=$(tail -n 1 <<<"$output")
    while read -r line; do
        [[ $line != *": warning: "* ]] || warn "${line/: warning: /: }"
    done <<<"$output"
    if [ $status = 0 ] || [ $status = 5 ]; then # 5: a witness that is upgraded without --mode
        say "$result"
    elif [ $status = 7 ] && [ -e $KEPT ] && [ -z "$center" ]; then # a node that its VMs have filled is upgraded, too
        warn "$result; later, run: girginosvm selftest --host"
    else
        fail "girginosvm runs, but this host has not passed its test${center:+, so no join was tried};" \
            "correct this, and run the installer again: $result"
    fi
}

# In a first installation the test of the host has left the update service out, since no bundle was kept yet.
test_update_service() {
    local id=selftest-installer-$$ deadline=$((SECONDS + 120)) reason='it has not answered'
    if [ -z "$host_test" ] || ! systemctl is-active --quiet girginosvm-update.path; then return; fi
    install -d -m 700 $UPDATE/results
    printf 'id=%s\naction=verify\n' $id >$UPDATE/request.installer
    # A node that has joined may be updating already.
    ln $UPDATE/request.installer $UPDATE/request 2>/dev/null || id=''
    rm $UPDATE/request.installer
    [ -n "$id" ] || return 0
    while grep -qsx "id=$id" $UPDATE/request; do
        if [ $SECONDS -le $deadline ]; then sleep 0.2; else rm -f $UPDATE/request; fi
    done
    if grep -qsx state=done "$UPDATE/results/$id"; then return; fi
    reason=$(grep -sP -o '^reason=\K.+' "$UPDATE/results/$id" || echo "$reason")
    warn "the update service does not work, so this host cannot be updated: $reason; see: journalctl -u girginosvm-update"
}

# Prints a column of this node in the list of centers (node,name,state,bind,public_url); nothing if it is no center.
center_column() {
    local name
    name=$(girginosvm membership status --format json | sed -n 's/^  "node": "\(.*\)",$/\1/p')
    girginosvm center status --format csv | awk -F , -v name="$name" -v column="$1" '$2 == name { print $column }'
}

promote_center() {
    local present options error
    present=$(center_column 5)
    public_url=${public_url:-${present:-https://$(own_address):1997}}
    public_url=${public_url%/}
    if [ "$present" = "$public_url" ] && [ -z "$admin_password" ]; then
        say "this node is a center"
    else
        say "making this node a center at $public_url"
        options=(--public-url "$public_url")
        [ -z "$admin_password" ] || options+=(--admin-email "${admin_email:-admin@local}" --admin-password-file -)
        error=$(girginosvm center promote "${options[@]}" <<<"$admin_password" 2>&1 >/dev/null) ||
            fail "girginosvm runs, but this failed; correct it, and run the installer again: ${error#girginosvm: }"
    fi
    until [ "$(center_column 3)" = serving ]; do
        [ $SECONDS -le 900 ] || fail "the panel does not open port 1997; see: girginosvm center status"
        sleep 0.5
    done
}

# Whether the node at $center has the same CA as this one.
has_joined() {
    local theirs path=/v1/membership/authority
    theirs=$(curl -ks --noproxy '*' --max-time 10 "${center%/}$path") &&
        [ "$theirs" = "$(curl -s --unix-socket /run/girginosvm/agent.sock "http://localhost$path")" ]
}

join_cluster() {
    local command='membership join' error
    [ -n "$center" ] || return 0
    if has_joined; then
        say "this node is in the cluster of $center"
        return
    fi
    [ "$mode" = node ] || command='witness add'
    say "joining the cluster of $center"
    # shellcheck disable=SC2086
    error=$(girginosvm $command --center "${center%/}" --token-file - <<<"$token" 2>&1 >/dev/null) ||
        fail "girginosvm runs, but has not joined the cluster; correct this, and run the installer again: ${error#girginosvm: }"
}

# From here on this release and its key are the installed ones. It is the last step of a first installation.
keep_bundle() {
    [ -e $NEW ] || return 0
    find $NEW -exec sync {} +
    [ ! -e $KEPT ] || mv $KEPT $KEPT.old
    mv $NEW $KEPT
    keep_previous
    sync $DATA
}

# Completes keep_bundle, also after an interruption. The replaced bundle becomes the previous one if it is older.
keep_previous() {
    [ -e $KEPT.old ] || return 0
    if [ ! -e $KEPT ]; then
        mv $KEPT.old $KEPT
    elif [ -n "$(release_of $KEPT.old)" ] && is_newer "$(release_of $KEPT)" "$(release_of $KEPT.old)"; then
        rm -rf $PREVIOUS
        mv $KEPT.old $PREVIOUS
    else
        ! same_bundle $KEPT $PREVIOUS || { rm -rf $TRIAL && mv $PREVIOUS $TRIAL; }
        rm -rf $KEPT.old $TRIAL
    fi
}

print_result() {
    say "done: $(girginosvm --version)"
    [ "$mode" = center ] || return 0
    echo "Panel:    $public_url"
    echo "User:     ${admin_email:-admin@local}"
    if [ -n "$admin_password" ]; then
        echo "Password: the one that you have given"
    elif [ ! -e $FIRST_PASSWORD ]; then
        echo "Password: as before; to set another one: girginosvm user password"
    elif [ -t 1 ]; then
        echo "Password: $(cat $FIRST_PASSWORD) (one-time)"
    else
        echo "Password: one-time, in the file $FIRST_PASSWORD"
    fi
}

clean_up() {
    rm -rf $NEW $VERIFIED $TRIAL $SOURCE
    rmdir --ignore-fail-on-non-empty $DATA 2>/dev/null || :
}

main() {
    read_arguments "$@"
    if [ "$(id -u)" = 0 ]; then
        exec 9>$LOCK
        flock -n 9 || { say "waiting for another installation on this host"; flock 9; }
        trap clean_up EXIT
        keep_previous
    fi

    if [ -n "$bundle" ]; then
        reason=$(open_bundle) || fail "$reason"
        rm -rf $VERIFIED
        mv $NEW $VERIFIED
        exec bash $VERIFIED/install.sh "${arguments[@]}"
    fi

    read_secrets
    find_problems
    if [ ${#problems[@]} -gt 0 ]; then
        [ ${#problems[@]} -gt 1 ] || fail "nothing was changed: ${problems[0]}"
        printf 'girginosvm: problem: %s\n' "${problems[@]}" >&2
        fail "nothing was changed; correct these ${#problems[@]} problems, such as: ${problems[0]}"
    fi
    [ -z "$check" ] || { say "no problems found"; exit 0; }

    install_packages
    test_program
    write_settings
    set_drbd_options /sys/module/drbd/parameters
    start_services
    open_firewall # the node has chosen its address now
    [ ! -e $KEPT ] || keep_bundle # an upgrade is complete here, whatever the test of the host finds
    test_host
    join_cluster
    [ "$mode" != center ] || promote_center
    [ -e $KEPT ] || { keep_bundle; test_update_service; }
    print_result
}

if (return 0 2>/dev/null); then return; fi # loaded by update.sh
main "$@"
exit
