# Creates or repairs the probe namespace, a network namespace that is connected to the node in the same way as a pod.
# Prints a line for each change.
# Arguments: the namespace's name; the namespace's address; the node's address; the name of the link to the namespace.
set -e
name=$1 address=$2 node=$3 link=$4
if ! ip -n "$name" route get "$node" 2>/dev/null | grep -qF "via $node dev eth0 src $address "; then
  ip link delete "$link" 2>/dev/null || true
  ip netns delete "$name" 2>/dev/null || true
  ip netns add "$name"
  ip link add "$link" up type veth peer name eth0 netns "$name"
  ip -n "$name" -batch - <<END
link set eth0 up
address add $address/32 dev eth0
route add default via $node dev eth0 onlink
END
  echo "namespace $name"
fi
if [ -z "$(ip route show "$address/32" dev "$link" src "$node")" ]; then
  ip link set "$link" up
  ip route replace "$address/32" dev "$link" src "$node"
  echo "route to $address"
fi
