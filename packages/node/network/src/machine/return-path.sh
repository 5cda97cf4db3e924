# Configures the probe namespace to forward every packet that is not addressed to it back to the machine. Prints the
# interface index of the link to the namespace.
# Arguments: the name that the namespace and its link share; an address for the link. Reverse path filtering drops all
# packets on a link that has no address.
set -e
name=$1 address=$2
if ! ip -oneline address show dev "$name" | grep -qF " $address/32 "; then
  # The MTU is set to the maximum, because the first datagram of a connection arrives reassembled and may have any size.
  # `flotilla status` takes a missing ICMP error for a lost packet, so these errors have no rate limit.
  nsenter --net="/run/netns/$name" sh -ec 'ip link set eth0 mtu 65535; cd /proc/sys/net/ipv4
    echo 0 >icmp_ratelimit; echo 1 >ip_forward; echo 0 >conf/all/send_redirects; echo 0 >conf/eth0/send_redirects'
  ip link set "$name" mtu 65535
  ip address add "$address/32" dev "$name" scope host
fi
ip -oneline link show dev "$name" | cut -d: -f1
