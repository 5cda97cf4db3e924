# Runs in the guest: sets up its network, and gives each connection to SHELL_PORT a root shell.
set -e
. /guest/settings
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
echo /guest/modprobe > /proc/sys/kernel/modprobe
echo guest > /proc/sys/kernel/hostname
/guest/modprobe -a virtio_net virtio-rng
ip link set lo up
ip link set eth0 up
ip address add "$GUEST_ADDRESS/24" dev eth0
# nc ignores SIGCHLD and systemd ignores SIGPIPE, which the commands must not inherit.
/guest/busybox nc -ll -p "$SHELL_PORT" -e /usr/bin/env --default-signal bash &
until /guest/busybox nc 127.0.0.1 "$SHELL_PORT" < /dev/null 2> /dev/null; do sleep 0.1; done
echo 'the guest is ready'
wait
