#!/bin/sh
# Usage: boot-systemd.sh EMPTY_DIRECTORY EXECUTABLE [FILE...]
# Builds a root file system and starts systemd in it. Run by systemd-fixture.ts as PID 1 of new namespaces.
set -e
[ $$ = 1 ] || { echo "this script must run in namespaces of its own" >&2; exit 1; }

mount -t tmpfs tmpfs "$1"
cd "$1"
mkdir new upper work usr-upper usr-work
mount -t tmpfs -o mode=755 tmpfs new
cd new
mkdir -p dev etc home old proc root run srv sys tmp usr var/lib/dpkg var/log var/tmp
chmod 1777 tmp var/tmp

# The host's programs and configuration, without its units.
for name in bin sbin lib lib64; do
  if [ -L /$name ]; then
    cp -P /$name .
  elif [ -d /$name ]; then
    mkdir $name
    mount -o bind,ro /$name $name
  fi
done
mount -t overlay -o lowerdir=/usr,upperdir=../usr-upper,workdir=../usr-work overlay usr
# Docker images use this file to keep packages from starting and stopping services.
rm -f usr/sbin/policy-rc.d
mount -t tmpfs -o mode=755 tmpfs usr/local
mkdir usr/local/bin
mount -t overlay -o lowerdir=/etc,upperdir=../upper,workdir=../work overlay etc
rm -rf etc/raft etc/default/raft etc/fstab
mount -t tmpfs -o mode=755 tmpfs etc/systemd

# Kernel interfaces. The container cannot change the host's settings.
mount -t proc proc proc
mount -o bind,ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts dev/shm
mount -t devpts -o newinstance devpts dev/pts
ln -s pts/ptmx dev/ptmx

install -d -m 700 -o 4242 -g 4242 home/ana
install -o 4242 "$2" home/ana/raft
shift 2
for file; do install -o 4242 "$file" home/ana; done
pivot_root . old
cd /
umount -l /old
ip link set lo up

# The user ana, and a substitute for sudo.
echo ana:x:4242:4242::/home/ana:/bin/sh >>/etc/passwd
echo ana:x:4242: >>/etc/group
install -m 4755 "$(command -v setpriv)" /usr/local/setpriv
cat >/usr/local/bin/sudo <<'END'
#!/bin/sh
exec /usr/local/setpriv --reuid 0 --regid 0 --clear-groups --reset-env env SUDO_USER=ana "$@"
END
chmod 755 /usr/local/bin/sudo

mkdir -p /etc/systemd/system/service.d
cd /etc/systemd/system
for name in sysinit basic multi-user network-online; do echo '[Unit]' >$name.target; done
# A system call that the unit's filter denies kills the service, so that the test notices it.
cat >service.d/test.conf <<'END'
[Service]
StandardOutput=append:/run/services.log
SystemCallErrorNumber=kill
END
exec env -i container=test SYSTEMD_UNIT_PATH=/etc/systemd/system \
  /lib/systemd/systemd --unit=multi-user.target
