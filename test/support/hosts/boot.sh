# The first process of a test host, which simulates a machine in new Linux namespaces. It sets up the host's file
# systems.
# Arguments: the host's name and its directory.
set -e
name=$1 directory=$2
hostname "$name"
ip link set lo up

# /sys is mounted again, so that the test host sees its own network links, and its own cgroup as the root of each
# hierarchy.
hierarchies=$(grep -E '^\S+ /sys/fs/cgroup\S* ' /proc/mounts)
umount --lazy /sys
mount -t sysfs sysfs /sys
echo "$hierarchies" | while read -r source path type options _; do
  mkdir -p "$path"
  mount -t "$type" -o "rw${options#r[ow]}" "$source" "$path"
  [ "$type" = tmpfs ] || echo 1 >"$path/init.scope/cgroup.procs"
done

disk=$directory/disk
mount -o loop "$directory/disk.img" "$disk"
# The test runner's mounts would stay in the host's mount table, and look like traces of Flotilla.
for path in /var/lib/cni /var/lib/flotilla; do ! mountpoint --quiet $path || umount --lazy $path; done
mount --bind "$disk/lib" /var/lib
mount --bind "$disk/log" /var/log
mount -t overlay -o "lowerdir=/etc,upperdir=$disk/etc,workdir=$disk/work" overlay /etc
umount "$disk"
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs tmpfs /dev/shm
mount --make-rshared /

echo started
# The shell stays alive by waiting for a child, because a waiting shell also reaps orphans, as PID 1 must.
sleep infinity &
wait
