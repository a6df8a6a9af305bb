#!/bin/sh
# The first process of a guest. It mounts the root, and runs again from there. `ports.rs` describes the ports.
set -eu
export PATH=/job/tools/bin:/bin

if [ "$0" = /init ]; then
    for module in /modules/*; do [ ! -e "$module" ] || insmod "$module" 2>/dev/null || true; done
    options=trans=virtio,version=9p2000.L,msize=512000
    mount -t 9p -o "$options,cache=loose" root /new || { echo "the kernel lacks 9p, or its modules were not found"; exit 1; }
    mount -t 9p -o "$options,cache=mmap" uncached /new/job/uncached
    # Other programs change these folders too, and must see the job's writes at once.
    xargs -0 -r -n 1 sh -c 'mount --bind "/new/job/uncached$0" "/new$0"' </new/job/writable
    mount -t devtmpfs dev /new/dev
    mount -t proc proc /new/proc
    mount -t sysfs sys /new/sys
    mount -t cgroup2 cgroup /new/sys/fs/cgroup
    # bwrap cannot leave the kernel's first root.
    exec switch_root /new /job/tools/bin/sh /job/tools/init
fi

echo +memory +pids >/sys/fs/cgroup/cgroup.subtree_control
[ ! -e /dev/vda ] || mount -t ext4 -o noinit_itable,nosuid,nodev /dev/vda /job/disk
if [ -e /sys/class/net/eth0 ]; then
    ip link set lo up
    ip link set eth0 up
    ip address add 10.0.2.15/24 dev eth0
    ip route add default via 10.0.2.2
fi
ulimit -Hn 524288

until set -- /dev/vport*p[123] && [ $# = 3 ]; do sleep 0.01; done
exec 3>"$3"
echo >&3
/job/keeper keep-job <"$1" 2>/dev/report | tee "$2" | wc -c >&3
sync -f /job/uncached
for archive in /job/archive-*; do [ ! -e "$archive" ] || sync "$archive"; done
{ cat /dev/report; echo; } >&3
read -r _ <"$2"
