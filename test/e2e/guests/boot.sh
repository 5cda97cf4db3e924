#!/bin/bash
# Prepares the initramfs, the disk and the network of a guest (a virtual machine for tests) in the current directory,
# and then executes QEMU. The guest's console is written to standard output. guest.ts sets these variables:
#
#   QEMU, KERNEL     the directories with the unpacked packages of QEMU, and of the kernel and busybox
#   ROOT             the guest's root file system, which the guest does not modify
#   SHARED           directories, one per line, that the guest can read at the same paths
#   CONSOLE          the name of the serial port in the guest
#   HOST_ADDRESS, GUEST_ADDRESS, SHELL_PORT
#
# The arguments are the name of the QEMU executable, and the QEMU options that depend on the architecture.
set -euo pipefail
PATH=$PATH:/usr/sbin
sources=$(dirname "$0")

# The initramfs contains only the kernel modules that are needed to mount the root. Each line of modules.dep lists a
# module with all its dependencies.
mkdir -p initramfs/{bin,guest}
modules=$(echo "$KERNEL"/lib/modules/*)
mkdir -p "initramfs/lib/modules/${modules##*/}"
grep -E '/(virtio_pci|virtio_blk|9pnet_virtio|9p|overlay|ext4|crc32c_generic)\.ko:' "$modules/modules.dep" | tr -d : | tr ' ' '\n' | sort -u |
  env -C "$modules" xargs cp --parents --target-directory "$PWD/initramfs/lib/modules/${modules##*/}" modules.dep
cp "$KERNEL/bin/busybox" initramfs/bin/
install "$sources/init.sh" initramfs/init
cp "$sources"/{serve.sh,guest.service} initramfs/guest/
for name in KERNEL ROOT SHARED HOST_ADDRESS GUEST_ADDRESS SHELL_PORT; do echo "$name='${!name}'"; done > initramfs/guest/settings
(cd initramfs && find . | busybox cpio -o -H newc 2> /dev/null) > initramfs.cpio

mke2fs -q -t ext4 -O ^has_journal disk.img 8G > /dev/null

# Traffic from the guest to HOST_ADDRESS is redirected to 127.0.0.1, where the tests' clusters and registries listen.
ip link set lo up
ip tuntap add guest mode tap
ip address add "$HOST_ADDRESS/24" dev guest
ip link set guest up
echo 1 > /proc/sys/net/ipv4/conf/guest/route_localnet
nft "add table ip guest
  add chain ip guest prerouting { type nat hook prerouting priority dstnat; }
  add rule ip guest prerouting ip daddr $HOST_ADDRESS dnat to 127.0.0.1"
# The pods in the guest have addresses in 10.0.0.0/8, so that range is routed to the guest.
ip route add 10.0.0.0/8 via "$GUEST_ADDRESS"

libraries=$(echo "$QEMU"/usr/lib/*-linux-gnu)
# Address space randomization is disabled (norandmaps), so that QEMU can reuse its translated code. Node then starts
# about four times faster in the guest.
LD_LIBRARY_PATH=$libraries:${libraries/\/usr\/lib\//\/lib\/} QEMU_MODULE_DIR=$libraries/qemu exec "$QEMU/usr/bin/$1" "${@:2}" \
  -L "$QEMU/usr/share/qemu" -L "$QEMU/usr/share/seabios" -m 2G -nodefaults -display none -serial stdio -no-reboot \
  -kernel "$KERNEL"/boot/vmlinuz-* -initrd initramfs.cpio -append "console=$CONSOLE quiet panic=-1 mitigations=off norandmaps" \
  -drive file=disk.img,format=raw,if=virtio,cache=unsafe -device virtio-rng-pci \
  -virtfs local,path=/,mount_tag=machine,security_model=none,readonly=on,multidevs=remap \
  -netdev tap,id=net,ifname=guest,script=no,downscript=no -device virtio-net-pci,netdev=net,romfile=
