# Creates a pod's network namespace and connects it to the node with a veth pair. As under containerd, the pod may
# listen on ports below 1024 regardless of its user.
# The node's IPv6 address is added to each pod's link, because neighbor discovery responds only for the addresses of the
# link on which the request arrives.
set -e
id=$1 address=$2 node=$3 link=$4 address6=$5 node6=$6
# The remaining arguments are the sysctls for the node's end of the veth pair, each as PATH=VALUE.
shift 6
trap '[ $? = 0 ] || ip netns delete "$id"' EXIT
# If the pod has its own user namespace, its network namespace already exists.
[ -e "/run/netns/$id" ] || ip netns add "$id"
ip link add "$link" up type veth peer name eth0 netns "$id"
for sysctl; do
  file=/proc/sys/net/${sysctl%=*}
  if [ -e "$file" ]; then echo "${sysctl#*=}" > "$file"; fi
done
# The route is replaced instead of added, because the kubelet may already have seen the new link and added the route.
ip route replace "$address/32" dev "$link" src "$node"
# In a local cluster, LoadBalancer Services have loopback addresses, which need a special route (see
# load-balancer-routes.sh).
balancers=
if [ -e /run/load-balancer-range ]; then read -r balancers < /run/load-balancer-range; fi
nsenter --net="/run/netns/$id" sh -ec '
if [ -n "$3" ]; then echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet; fi
echo 0 > /proc/sys/net/ipv4/ip_unprivileged_port_start
# These rules redirect connections to the ingress controller (see ingress-routes.sh).
if [ -e /run/ingress.nft ]; then nft -f /run/ingress.nft; fi
ip -batch - <<END
link set lo up
link set eth0 up
address add $1/32 dev eth0
route add $2 dev eth0
route add default via $2
${3:+route replace $3 via $2 src $1 table local}
END' sh "$address" "$node" "$balancers"
if [ -z "$address6" ]; then exit; fi
ip -batch - <<END
address add $node6/128 dev $link nodad
route add $address6/128 dev $link
END
nsenter --net="/run/netns/$id" ip -batch - <<END
address add $address6/128 dev eth0 nodad
route add $node6/128 dev eth0
route add default via $node6
END
