#!/bin/sh
# root.sh DIR: writes the files that all images share to DIR/root.tar.
set -eu
mkdir -p "$1"; out=$(realpath "$1"); root=$out/root
mmdebstrap --quiet --variant=essential --aptopt='Apt::Install-Recommends "false"' --dpkgopt=force-unsafe-io \
  --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' \
  --include=python3,procps,git,radicale,docker-registry,influxdb,haproxy,redis-server,postgresql,pgbouncer \
  bookworm "$root"
cd "$root"
rm -rf usr/share/doc usr/lib/*/libLLVM* usr/lib/*/libz3* var/lib/postgresql/15 var/cache/apt var/lib/apt

for version in 2.11.2 3.7.1; do
  micromamba create -qy --always-copy --override-channels -c conda-forge -p "$root/opt/traefik-v$version" \
    --relocate-prefix "/opt/traefik-v$version" --no-deps "traefik=$version"
done
pip() {
  name=$1; shift
  python3 -m pip install -q --no-compile --python-version 3.11 --only-binary :all: --target "opt/$name" "$@"
}
pip kinto kinto psycopg2-binary 'sqlalchemy<2.1' zope.sqlalchemy redis 'setuptools<80'
pip datasette datasette==0.65.5
pip pypiserver pypiserver waitress passlib 'setuptools<80'
# Otherwise each start of a pod would compile them again.
chroot . python3 -m compileall -qq opt/kinto opt/datasette opt/pypiserver || true

echo 'app:x:10001:10001::/tmp:/bin/sh' >> etc/passwd; echo 'app:x:10001:' >> etc/group; echo '127.0.0.1 localhost' > etc/hosts
mkdir data config; rm -rf dev/*
tar -cf "$out/root.tar" .; cd "$out"; rm -rf root
