#!/bin/sh
# Installs Debian's SSH server in several ways, and prints its state after each. The test in apt.rs runs this script in
# namespaces of its own, with an empty folder as the argument. All changes go to a layer in memory.
set -eu
PATH=/usr/sbin:/usr/bin:/sbin:/bin
[ $$ = 1 ] || { echo "This script removes packages, so it runs only in namespaces of its own." >&2 && exit 1; }
if [ "$1" != inside ]; then
    mount -t tmpfs none "$1"
    mkdir "$1/changes" "$1/work" "$1/root"
    mount -t overlay -o "lowerdir=/,upperdir=$1/changes,workdir=$1/work" none "$1/root"
    mount --rbind /dev "$1/root/dev"
    mount -t proc none "$1/root/proc"
    mount -t tmpfs -o mode=755 none "$1/root/run"
    cp "${0%/*}"/without-services*.sh "$1/root"
    exec chroot "$1/root" sh /without-services-test.sh inside 3>&1 >&2
fi

# This makes the machine look like a laptop with systemd, and notes each start instead of carrying it out.
rm -f /usr/sbin/policy-rc.d
mkdir -p /run/systemd/system
cat >/usr/sbin/systemctl <<'END'
#!/bin/sh
case "$*" in
*start*\ ssh.s*) touch /started ;;
*is-active*) exit 3 ;;
*is-enabled*) for unit; do ls /etc/systemd/system/*.wants/"$unit" >/dev/null 2>&1; done && echo enabled ;;
*preset*) exec /bin/systemctl "$@" ;;
esac
END
chmod 755 /usr/sbin/systemctl
# Keys and manuals only take time.
ln -sf true /usr/bin/ssh-keygen
ln -sf true /usr/bin/mandb

# The package is put together from its installed files, so that the test needs no network.
mkdir -p /package/DEBIAN
dpkg --listfiles openssh-server | while read -r file; do
    if [ -d "$file" ]; then mkdir -p "/package$file"; elif [ -f "$file" ]; then cp -P "$file" "/package$file"; fi
done
dpkg-query --status openssh-server | grep -E '^(Pac|Ver|Arc|Mai|Des)' >/package/DEBIAN/control
for file in conffiles config preinst postinst prerm postrm templates; do
    cp "/var/lib/dpkg/info/openssh-server.$file" "/package/DEBIAN/$file"
done
dpkg-deb --build -Znone /package /ssh.deb
mount -t tmpfs none /var/lib/apt/lists
export DEBIAN_FRONTEND=noninteractive

install_with() {
    rm -f /started
    $2 install --yes --reinstall /ssh.deb
    state=$(
        [ ! -e /started ] || printf ' started'
        [ -z "$(find /etc/systemd/system /etc/rc2.d -path '*.wants/ssh.*' -o -name 'S*ssh')" ] || printf ' enabled'
    )
    echo "$1:$state" >&3
}

dpkg --purge --force-depends openssh-server
install_with "set-up" "sh /without-services.sh"
install_with "a later upgrade" apt-get
dpkg --purge openssh-server
install_with "plain apt-get" apt-get
install_with "set-up beside that service" "sh /without-services.sh"
dpkg --remove openssh-server
install_with "set-up after its removal" "sh /without-services.sh"
