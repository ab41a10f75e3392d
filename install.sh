#!/bin/sh
# Installs `picket` and `picket-lab` from a release. It needs no root. docs/guides/install.md explains it.
set -eu

# `cargo xtask release --base-url URL` fills this in.
base_url=''

usage="usage: install.sh [--base-url URL] [--dir FOLDER]

  --base-url URL  address of the folder with the release's files${base_url:+ (default: $base_url)}
  --dir FOLDER    where to put picket (default: ~/.local/bin)"

fail() {
    printf 'install.sh: %s\n' "$1" >&2
    exit 1
}

has() {
    command -v "$1" >/dev/null
}

find_target() {
    case $(uname -m) in
    x86_64 | amd64) target=x86_64 ;;
    aarch64 | arm64) target=aarch64 ;;
    *) fail "no release is built for the processor $(uname -m). Build Picket from its source." ;;
    esac
    case $(uname -s) in
    Linux) target=$target-unknown-linux-gnu ;;
    Darwin) target=$target-apple-darwin ;;
    *) fail "no release is built for $(uname -s). Use Linux or macOS." ;;
    esac
}

download() {
    if has curl; then
        curl -fsSL --proto-redir =https --connect-timeout 30 --speed-limit 1 --speed-time 60 \
            -o "$work/$1" --url "$base_url/$1"
    elif has wget; then
        wget -q -T 60 -t 1 -O "$work/$1" -- "$base_url/$1"
    else
        fail "neither curl nor wget is installed. Install one of them."
    fi || fail "cannot download $base_url/$1. Check the address, and try again."
}

sum_of() {
    if has sha256sum; then sha256sum; else shasum -a 256; fi <"$1" | cut -d ' ' -f 1
}

fetch_program() {
    has sha256sum || has shasum || fail "neither sha256sum nor shasum is installed. Install one of them."
    download SHA256SUMS
    line=$(grep -E "^[0-9a-f]{64} [ *](\./)?picket-[0-9A-Za-z.+-]+-$target\.tar\.gz\$" "$work/SHA256SUMS") ||
        fail "$base_url/SHA256SUMS lists no archive for $target. Check the address, or build Picket from its source."
    [ "$(printf '%s\n' "$line" | wc -l)" -eq 1 ] ||
        fail "$base_url/SHA256SUMS lists several archives for $target. Give the address of one release."
    archive=${line##*[ */]}
    download "$archive"
    [ "$(sum_of "$work/$archive")" = "${line%% *}" ] ||
        fail "the checksum of $archive is wrong, so it is damaged or was changed. Nothing was installed. Try again."
    tar -xzf "$work/$archive" -C "$work" || fail "cannot unpack $archive. Check that $work has room."
    unpacked=$work/${archive%.tar.gz}
}

# Only the last step, a rename within the folder, touches an earlier installation.
place_program() {
    { mkdir -p "$dir" && staged=$(mktemp -d "$dir/.picket.XXXXXX"); } ||
        fail "cannot write to $dir. Choose another folder with --dir."
    for name in picket-lab picket; do
        # Earlier archives have no picket-lab.
        [ $name = picket ] || [ -e "$unpacked/$name" ] || continue
        [ ! -d "$dir/$name" ] || fail "$dir/$name is a folder. Choose another place with --dir."
        { cp "$unpacked/$name" "$staged" && chmod 755 "$staged/$name"; } ||
            fail "cannot write to $dir. Choose another folder with --dir."
        version=$("$staged/$name" --version </dev/null) ||
            fail "$name does not start here, so nothing was installed. On Linux, it needs glibc 2.34 or later."
    done
    mv -f "$staged"/* "$dir"
}

main() {
    dir=${HOME:+$HOME/.local/bin}
    while [ $# -gt 0 ]; do
        case $1 in
        --base-url) base_url=${2:?needs an address after --base-url} ;;
        --dir) dir=${2:?needs a folder after --dir} ;;
        -h | --help) printf '%s\n' "$usage" && exit ;;
        *) fail "unknown option $1. See --help." ;;
        esac
        shift 2
    done
    [ -n "$base_url" ] || fail "this copy knows no release. Give its address with --base-url."
    [ -n "$dir" ] || fail "HOME is not set. Choose a folder with --dir."
    case $dir in /*) ;; *) dir=$PWD/$dir ;; esac
    base_url=${base_url%/} dir=${dir%/}
    find_target

    work=$(mktemp -d) staged=''
    trap 'rm -rf "$work" ${staged:+"$staged"}' EXIT
    trap 'exit 1' HUP INT TERM
    fetch_program
    place_program

    printf 'Installed %s as %s.\n' "$version" "$dir/picket"
    case :$PATH: in
    *:"$dir":*) ;;
    *) printf '%s\n\n    %s\n' "That folder is not on your PATH. Run this line, and add it to ~/.profile (~/.zshrc for zsh):" \
        "export PATH=\"$dir:\$PATH\"" ;;
    esac
}

# This comes last, so that a script that was cut off on its way to `sh` does nothing.
main "$@"
