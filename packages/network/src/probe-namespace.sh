# Creates a network namespace that is wired like a pod, or repairs it. Arguments: its name, which its link has too; its address; the node's.
set -e
name=$1 address=$2 node=$3
echo 1 >/proc/sys/net/ipv4/ip_forward
if ! ip -n "$name" route get "$node" 2>/dev/null | grep -qF "via $node dev eth0 src $address "; then
  ip link delete "$name" 2>/dev/null || true
  ip netns delete "$name" 2>/dev/null || true
  ip netns add "$name"
  ip link add "$name" up type veth peer name eth0 netns "$name"
  ip -n "$name" -batch - <<END
link set eth0 up
address add $address/32 dev eth0
route add default via $node dev eth0 onlink
END
fi
ip route replace "$address/32" dev "$name" src "$node"
