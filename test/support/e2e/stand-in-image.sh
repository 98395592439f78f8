#!/bin/sh
# Usage: stand-in-image.sh PROGRAM...
# Prints a tar archive for `docker import` that contains these programs of the host, and the
# libraries that they and raft need. It replaces a published image, because tests download nothing.
set -e
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
cd "$root"
chmod 755 .
mkdir bin etc
echo root:x:0:0::/:/bin/sh >etc/passwd
echo root:x:0: >etc/group
# The official image of Prometheus has this data directory.
install -d -o 65534 prometheus
for program; do cp "$(command -v "$program")" bin; done
ldd bin/* "$(dirname "$0")/../../../build/out/raft" |
  sed -n 's|.*[[:space:]]\(/.*\) (0x.*|\1|p' | sort -u | xargs cp --parents -t .
tar -c .
