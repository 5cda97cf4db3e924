# Creates a network namespace for each node and attaches it to the cluster's bridge.
# Arguments: `ip` commands for the cluster's own network; then, for each node, its namespace's name, its `ip` commands
# and its link's name.
#
# ip_nonlocal_bind is set because the userspace proxy listens on Service addresses, and for IPv6 a local route is not
# enough to allow that. all/rp_filter is cleared because a new namespace inherits the host's value, and a loose filter
# for all links would override the strict filter of a pod's link. As under kube-proxy, a half-closed connection
# keeps its NAT entry for an hour instead of a minute.
set -e
printf "%s" "$1" | ip -batch -
shift
while [ $# -gt 0 ]; do
  ip netns add "$1"
  ip link add "$3" master nodes up type veth peer name eth0 netns "$1"
  nsenter --net="/run/netns/$1" sh -ec '
printf "%s" "$1" | ip -batch -
echo 1 > /proc/sys/net/ipv4/ip_forward
echo 0 > /proc/sys/net/ipv4/conf/all/rp_filter
close_wait=/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait
[ ! -w $close_wait ] || echo 3600 > $close_wait || true
if [ -e /proc/sys/net/ipv6 ]; then
  echo 1 > /proc/sys/net/ipv6/conf/all/forwarding
  echo 1 > /proc/sys/net/ipv6/ip_nonlocal_bind
fi' sh "$2"
  shift 3
done
