#!/bin/busybox sh
# The first process of a guest (a virtual machine for tests). It mounts the root as an overlay that stores all changes
# on the guest's disk. It then executes systemd, which starts only guest.service. The guest can read the files of the
# real machine below /machine.
set -e
/bin/busybox --install -s /bin
. /guest/settings
mkdir -p /dev /disk /machine /new
mount -t devtmpfs none /dev
modprobe -a virtio_pci virtio_blk 9pnet_virtio 9p overlay crc32c_generic ext4
mount -t 9p -o ro,cache=loose,msize=512000 machine /machine
mount -t ext4 /dev/vda /disk
mkdir /disk/upper /disk/work
mount -t overlay -o "lowerdir=/machine$ROOT,upperdir=/disk/upper,workdir=/disk/work" none /new

bind() { mkdir -p "/new$2" && mount -o bind "$1" "/new$2"; }
bind /machine /machine
bind "/machine$KERNEL/lib/modules" /lib/modules
echo "$SHARED" | while read -r directory; do bind "/machine$directory" "$directory"; done
# /tmp is mounted directly from the disk, because the container runtimes create overlays there, and the upper directory
# of an overlay can't be on another overlay.
mkdir -m 1777 /disk/tmp
bind /disk/tmp /tmp

cp -a /guest /new/
cp /bin/busybox /new/guest/
ln -s busybox /new/guest/modprobe
mkdir -p /new/etc/systemd/system
cp /guest/guest.service /new/etc/systemd/system/
# A root file system that was only unpacked from packages has no /etc/passwd.
[ -e /new/etc/passwd ] || echo 'root:x:0:0::/root:/bin/sh' > /new/etc/passwd
# If /.dockerenv existed, systemd would assume that it runs in a container.
rm -f /new/.dockerenv
# systemd's generators are disabled, because those of the real machine would take half of the boot time.
SYSTEMD_GENERATOR_PATH=/nonexistent exec switch_root /new /lib/systemd/systemd --unit=guest.service
