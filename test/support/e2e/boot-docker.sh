#!/bin/sh
# Usage: boot-docker.sh EMPTY_DIRECTORY
# Starts a Docker engine whose socket and data are in that directory. Run by docker-fixture.ts as
# PID 1 of new namespaces.
set -e
[ $$ = 1 ] || { echo "this script must run in namespaces of its own" >&2; exit 1; }

cd "$1"
mkdir state
mount -t tmpfs tmpfs state
mkdir state/upper state/work
# Hide the directories of the host that the engine would read or change.
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs tmpfs /run
mount -t overlay -o lowerdir=/etc,upperdir=state/upper,workdir=state/work overlay /etc
rm -rf /etc/docker /etc/resolv.conf
touch /etc/resolv.conf
ip link set lo up

# A cgroup that contains processes cannot give controllers to its children.
mkdir /sys/fs/cgroup/engine
for pid in $(cat /sys/fs/cgroup/cgroup.procs); do
  echo "$pid" >/sys/fs/cgroup/engine/cgroup.procs || true
done 2>/dev/null

# Without this setting, containerd creates /opt/containerd.
printf 'version = 2\ndisabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.grpc.v1.cri"]\n' >containerd.toml
containerd --config containerd.toml --root "$1/state/containerd" &
dockerd --host "unix://$1/docker.sock" --data-root "$1/state/docker" \
  --containerd /run/containerd/containerd.sock
