#!/bin/sh
# Fills the empty folder ROOT with the files of Picket's image. `cargo xtask image` calls it, and adds the notices.
# The packages come from this machine's Debian or Ubuntu, so their C library suits a program that was built here.
# It installs nothing and needs no root.
#
#     PICKET_HELM=FILE PICKET_KUSTOMIZE=FILE image-root.sh PICKET ROOT WORK_FOLDER
set -eu
umask 022
picket=$1 root=$2 work=$3
# git and ssh make changes by commits. With nss_wrapper, ssh also runs under a user id that has no account.
# tini reaps their orphans, and `kubectl cp` needs tar.
packages="base-files ca-certificates coreutils dash git libgcc-s1 libnss-wrapper openssh-client tar tini"

rm -rf "$work/archives"
mkdir -p "$work/lists/partial" "$work/archives/partial" "$root"
: >"$work/status"
# With an empty status, apt fetches every dependency.
apt() {
    apt-get -qq -o Debug::NoLocking=1 -o APT::Sandbox::User="$(id -un)" -o Dir::Cache="$work" \
        -o Dir::State::lists="$work/lists" -o Dir::State::status="$work/status" "$@"
}
apt update
# shellcheck disable=SC2086
apt install --download-only --no-install-recommends $packages

for folder in bin sbin lib lib64; do
    mkdir -p "$root/usr/$folder"
    ln -s "usr/$folder" "$root/$folder"
done
mkdir -p "$root/var/lib/dpkg" "$root/var/lib/picket" "$root/usr/local/bin"
for package in "$work"/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" >"$work/package.tar"
    tar --extract --file "$work/package.tar" --directory "$root" --keep-directory-symlink --no-same-owner \
        --no-same-permissions --exclude ./usr/share/locale --exclude ./usr/share/man --exclude ./usr/share/info
    # Vulnerability scanners read this list.
    { dpkg-deb --field "$package" && printf 'Status: install ok installed\n\n'; } >>"$root/var/lib/dpkg/status"
done

# What the packages' own scripts would do.
cat "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
printf 'root:x:0:0::/root:/bin/sh\npicket:x:10001:10001::/var/lib/picket:/bin/sh\n' >"$root/etc/passwd"
printf 'root:x:0:\npicket:x:10001:\n' >"$root/etc/group"
chmod 1777 "$root/tmp" "$root/var/lib/picket"

install -m 755 "$picket" "$root/usr/local/bin/picket"
install -m 755 "$PICKET_HELM" "$root/usr/local/bin/helm"
install -m 755 "$PICKET_KUSTOMIZE" "$root/usr/local/bin/kustomize"
install_model() {
    model=$("$picket" model pull "$1" --json | sed -n 's/.*"directory": *"\([^"]*\)".*/\1/p')
    install -D -m 644 -t "$root/usr/share/picket/$2" "${model:?picket model pull failed}"/*.json "$model"/*.safetensors
}
install_model all-MiniLM-L6-v2 model
install_model ms-marco-MiniLM-L6-v2 ms-marco-MiniLM-L6-v2
# A search stores the vectors of the built-in runbooks beside the model, where a pod cannot write.
PICKET_CONFIG=/nonexistent PICKET_MODEL_DIR="$root/usr/share/picket/model" "$picket" kb search memory >/dev/null
