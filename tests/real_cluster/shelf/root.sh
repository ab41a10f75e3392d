#!/bin/sh
# root.sh DIR: writes the files that all images share to DIR/root.tar, and the content of their volumes to DIR/seed.
set -eu
mkdir -p "$1"; out=$(realpath "$1") here=$(dirname "$(realpath "$0")"); root=$out/root
# The script runs in mmdebstrap's shell, which sets $1.
# shellcheck disable=SC2016
mmdebstrap --quiet --variant=essential --aptopt='Apt::Install-Recommends "false"' --dpkgopt=force-unsafe-io \
  --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' \
  --essential-hook='echo "redmine redmine/instances/default/dbconfig-install boolean false" | chroot "$1" debconf-set-selections' \
  --include=python3,git,curl,procps,nginx-light,php8.2-fpm,php8.2-curl,php8.2-apcu,wordpress,wordpress-theme-twentytwentyone \
  --include=mediawiki,redmine,redmine-pgsql,puma,postgresql,mariadb-server,prometheus-postgres-exporter,prometheus-mysqld-exporter \
  bookworm "$root"
cd "$root"
rm -rf usr/share/doc usr/lib/*/libLLVM* usr/lib/*/libz3* var/lib/mysql var/lib/postgresql/15 var/cache/apt var/lib/apt

conda() {
  name=$1; shift
  micromamba create -qy --always-copy --override-channels -c conda-forge -p "$root/opt/$name" --relocate-prefix "/opt/$name" "$@"
}
for one in traefik-3.6.12 gitea-1.25.4 gitea-1.25.5; do conda "$one" --no-deps "${one%-*}=${one#*-}"; done
conda postgresql-16 postgresql=16
conda node nodejs=22
opt/node/bin/node opt/node/bin/npm install --silent --ignore-scripts --prefix opt/verdaccio verdaccio@6.8.0
synapse() {
  version=$1; shift
  python3 -m pip install -q --python-version 3.11 --only-binary :all: --target "opt/synapse-v$version" "matrix-synapse==$version" psycopg2-binary "$@"
}
synapse 1.163.2
synapse 1.98.0 'twisted<24' 'prometheus-client<0.20' 'setuptools<80' 'pyopenssl<24' 'treq<24' 'service-identity<24'

echo 'app:x:1001:1001::/tmp:/bin/sh' >> etc/passwd; echo 'app:x:1001:' >> etc/group; echo '127.0.0.1 localhost' > etc/hosts
ln -sf /config/database.yml etc/redmine/default/; ln -s /tmp usr/share/redmine/tmp; echo 'gem "puma"' > usr/share/redmine/Gemfile.local
mkdir data seed shelf; cp -r "$here/config" .; cp "$here/seed.py" "$here/programs.py" shelf
chown -R 1001:1001 data seed etc/redmine var/lib/redmine var/cache/redmine var/log/redmine
unshare --net --mount --pid --fork sh -c 'ip link set lo up; mount -t proc proc proc; mount -t tmpfs tmpfs dev/shm
  exec env -i /usr/sbin/chroot --userspec=1001:1001 . /usr/bin/python3 -m shelf.seed > seed.log 2>&1' || { tail -n 30 seed.log >&2; exit 1; }
mv seed "$out"; rm -rf config shelf seed.log dev/*
tar -cf "$out/root.tar" .; cd "$out"; rm -rf root
