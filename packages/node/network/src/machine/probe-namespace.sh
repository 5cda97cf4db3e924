# Creates a network namespace that is wired like a pod, or repairs it, and prints a line for each change.
# Arguments: its name, which its link has too; its address; the node's.
set -e
name=$1 address=$2 node=$3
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
  echo "namespace $name"
fi
if [ -z "$(ip route show "$address/32" dev "$name" src "$node")" ]; then
  ip link set "$name" up
  ip route replace "$address/32" dev "$name" src "$node"
  echo "route to $address"
fi
