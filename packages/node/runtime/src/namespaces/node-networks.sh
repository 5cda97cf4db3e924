# Creates a network namespace for each node and attaches it to the bridge.
# Arguments: `ip` commands for the cluster's own network; then, for each node, its namespace's name, its `ip` commands and its link's name.
# A userspace proxy listens on Service addresses. For IPv6 a local route is not enough for that: it takes ip_nonlocal_bind.
# A new namespace inherits rp_filter from the machine, and a loose value for all links would override the strict one of a pod's link.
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
if [ -e /proc/sys/net/ipv6 ]; then
  echo 1 > /proc/sys/net/ipv6/conf/all/forwarding
  echo 1 > /proc/sys/net/ipv6/ip_nonlocal_bind
fi' sh "$2"
  shift 3
done
