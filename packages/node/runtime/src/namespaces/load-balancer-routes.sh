# Lets pods reach LoadBalancer Services, whose addresses in a local cluster are loopback addresses of the user's
# machine.
# Arguments: the load balancers' CIDR; then, for each node, the name of its network namespace and its address.
set -e
range=$1
shift
# pod-network.sh reads this file, and routes the range from each pod to its node, where the Service proxy translates the
# address.
echo "$range" > /run/load-balancer-range
# The kernel would silently drop a packet that the Service proxy has not translated, so the nft rule sends such a packet
# to a closed port, which refuses it. The route gives hostNetwork pods a source address that is routable outside the
# node.
while [ $# -gt 0 ]; do
  nsenter --net="/run/netns/$1" sh -ec '
ip route replace local "$1" dev lo src "$2" table local
nft "add table ip load-balancers; delete table ip load-balancers
table ip load-balancers { chain unserved { type nat hook prerouting priority -90; ip daddr $1 meta l4proto { tcp, udp } dnat to $2:1; }; }"
# The next two lines enable the redirection to the ingress controller (see ingress-routes.sh).
echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet
if [ -e /run/ingress.nft ]; then nft -f /run/ingress.nft; fi
' sh "$range" "$2"
  shift 2
done
