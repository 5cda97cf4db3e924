#!/bin/sh
# Runs a command in its own mount and network namespaces, so that concurrent test files share no ports or mounts.
# Usage: isolate.sh COMMAND…
set -eu
[ "$1" = --inside ] || exec unshare --mount --net "$0" --inside "$@"
shift

# Like a real machine, the namespace has an address and a default route. Nothing answers on that link, so queries to the
# machine's name servers are made to fail at once.
PATH=$PATH:/usr/sbin:/sbin ip -batch - <<END
link set lo up
link add eth0 type veth peer name gateway
link set gateway addrgenmode none up
link set eth0 up
address add 192.0.2.2/24 dev eth0
route add default via 192.0.2.1
$(sed -nE '/ 127\./d; s/^nameserver +([0-9.]+) *$/route replace unreachable \1/p' /etc/resolv.conf)
END

# A new /dev/shm would hide a checkout or temporary directory that lies in the old one.
case " $0 ${TMPDIR:-}" in
  *' /dev/shm'*) ;;
  *) mount -t tmpfs none /dev/shm ;;
esac

# CNI's cache and root's image store have fixed paths.
for directory in /var/lib/cni /var/lib/flotilla; do
  mkdir -p $directory
  mount -t tmpfs -o mode=755 none $directory
done
exec "$@"
