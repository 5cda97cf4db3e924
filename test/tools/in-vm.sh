#!/bin/bash
# Runs a command as root under Debian's kernel and systemd, in a virtual machine: `test/tools/in-vm.sh node FILE.test.js`.
# That kernel has what the kernel of a container or of CI may lack: the controllers of cgroup v2, and SCTP.
#
# The machine sees this machine's files, and its changes stay in its memory. It has no network. The processor is emulated, so all takes
# ten times as long. Needs root on Debian for amd64, with the packages busybox-static and systemd. Installs nothing: QEMU and the kernel are
# unpacked into $VM_DIR and kept there.
set -euo pipefail
vm=${VM_DIR:-${TMPDIR:-/tmp}/flotilla-vm}

unpack() {
  local kernel qemu package
  kernel=$(apt-cache depends linux-image-amd64 | awk '/Depends/ { print $2 }')
  qemu=$(apt-get install --simulate --no-install-recommends qemu-system-x86 | awk '/^Inst/ { print $2 }')
  apt-get download -qq $kernel $qemu
  for package in *.deb; do dpkg --extract "$package" files; done
  rm ./*.deb
  # The other drivers are most of the package, and would make `depmod` slow.
  find files/lib/modules/*/kernel/{drivers,sound} -name '*.ko' ! -name 'virtio*' ! -name veth.ko ! -name vxlan.ko -delete
  busybox depmod -b files "$(ls files/lib/modules)"
}

# The first process mounts this machine's files under an overlay, and hands over to systemd, which runs the command and nothing else.
pack() {
  rm -rf first && mkdir -p first/{bin,lib,lower,upper,root,result}
  cp "$(command -v busybox)" first/bin/
  cp -al files/lib/modules first/lib/
  printf 'cd %q && PATH=%q TMPDIR=/var/tmp %s\necho $? > /mnt/status\n' "$1" "$PATH" "$2" > first/command
  cat > first/command.service <<'END'
[Unit]
DefaultDependencies=no
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
Delegate=yes
ExecStart=/bin/bash /command
StandardOutput=tty
END
  cat > first/init <<'END'
#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
modprobe -a virtio_pci 9pnet_virtio 9p overlay
mount -t 9p -o ro,cache=loose,msize=512000 machine /lower
mount -t tmpfs -o mode=755 none /upper
mkdir /upper/files /upper/work
mount -t overlay -o lowerdir=/lower,upperdir=/upper/files,workdir=/upper/work none /root
mount -t tmpfs none /root/var/tmp
mount -t 9p result /root/mnt
cp -a /lib/modules /root/usr/lib/
ln -sf /usr/bin/busybox /root/usr/sbin/modprobe
cp /command /root/
cp /command.service /root/etc/systemd/system/
rm -f /root/.dockerenv
exec switch_root /root /lib/systemd/systemd --unit=command.service
END
  chmod +x first/init
  (cd first && find . | busybox cpio -o -H newc 2> /dev/null) > first.cpio
}

boot() {
  rm -rf result && mkdir result
  PATH=files/usr/bin:$PATH LD_LIBRARY_PATH=files/usr/lib/x86_64-linux-gnu:files/lib/x86_64-linux-gnu \
    QEMU_MODULE_DIR=files/usr/lib/x86_64-linux-gnu/qemu qemu-system-x86_64 \
    -L files/usr/share/qemu -L files/usr/share/seabios -m 3G -nic none -display none -serial stdio -no-reboot \
    -virtfs local,path=/,mount_tag=machine,security_model=none,readonly=on,multidevs=remap \
    -virtfs local,path=result,mount_tag=result,security_model=none \
    -kernel files/boot/vmlinuz-* -initrd first.cpio -append 'console=ttyS0 quiet panic=-1 mitigations=off' < /dev/null
}

from=$PWD
mkdir -p -m 700 "$vm" && cd "$vm"
[ -O . ] || { echo "$vm belongs to another user: set VM_DIR" >&2; exit 1; }
compgen -G 'files/lib/modules/*/modules.dep' > /dev/null || unpack
pack "$from" "${*@Q}"
boot
exit "$(cat result/status || echo 1)"
