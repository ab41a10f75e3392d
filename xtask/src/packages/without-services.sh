#!/bin/sh
# Runs `apt-get ARGUMENTS` as root, but starts, stops and enables no service.
#
# Debian's packages start their servers, often on all interfaces. The tests need only the programs. So the packages'
# scripts find this file in place of the commands that control services. Unlike a policy-rc.d, that also prevents
# enabling, and it affects no other installation, even if this one is killed.
set -eu
name=${0##*/}
PATH=/usr/sbin:/usr/bin:/sbin:/bin

is_new_package() {
    ! grep -qxF "installed ${DPKG_MAINTSCRIPT_PACKAGE:-}" "${0%/*}/before"
}

# A new service is recorded as disabled. Otherwise the package's next upgrade would enable and start it.
case "$name $* " in
"deb-systemd-helper enable "*)
    is_new_package || exec "$name" "$@"
    shift
    # A package that was removed has left its links.
    "$name" update-state "$@" && "$name" disable "$@"
    ;;
"update-rc.d "*" defaults "*)
    is_new_package || exec "$name" "$@"
    "$name" -f "$1" remove && "$name" "$1" defaults-disabled
    ;;
"systemctl"*start\ * | "systemctl"*" stop "* | "systemctl"*" reload "* | "systemctl"*" enable "*) ;;
"deb-systemd-invoke "* | "invoke-rc.d "* | "service "*) ;;
"deb-systemd-helper "* | "update-rc.d "* | "systemctl "*) exec "$name" "$@" ;;
*)
    # /tmp and /run may forbid programs, but dpkg runs its scripts from /var/lib.
    folder=$(mktemp -d /var/lib/picket-apt.XXXXXX)
    trap 'rm -rf "$folder"' EXIT
    trap 'exit 1' HUP INT TERM
    dpkg-query --show --showformat='${db:Status-Status} ${Package}\n' >"$folder/before"
    for name in deb-systemd-helper deb-systemd-invoke invoke-rc.d service systemctl update-rc.d; do
        if command -v "$name" >/dev/null; then install -m 755 "$0" "$folder/$name"; fi
    done
    # Ubuntu's needrestart would restart every service that uses an upgraded library.
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get --option "DPkg::Path=$folder:$PATH" "$@"
    ;;
esac
