# Runs inside a guest (a virtual machine for tests). Sets up the network of the guest, and starts a root shell for each
# connection to SHELL_PORT.
set -e
. /guest/settings
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
echo /guest/modprobe > /proc/sys/kernel/modprobe
echo guest > /proc/sys/kernel/hostname
/guest/modprobe -a virtio_net virtio-rng
ip link set lo up
ip link set eth0 up
ip address add "$GUEST_ADDRESS/24" dev eth0
# --default-signal resets the signals for the shell. Otherwise its commands would inherit that nc ignores SIGCHLD and
# that systemd ignores SIGPIPE.
/guest/busybox nc -ll -p "$SHELL_PORT" -e /usr/bin/env --default-signal bash &
until /guest/busybox nc 127.0.0.1 "$SHELL_PORT" < /dev/null 2> /dev/null; do sleep 0.1; done
echo 'the guest is ready'
wait
