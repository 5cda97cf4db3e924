# Makes the probe namespace send every packet back that is not for itself, and prints the index of its link.
# Arguments: the name of the namespace and of its link; an address for the link, without which no reverse path filter passes a packet.
set -e
name=$1 address=$2
if ! ip -oneline address show dev "$name" | grep -qF " $address/32 "; then
  # The first datagram of a connection arrives reassembled, so it may have any size.
  nsenter --net="/run/netns/$name" sh -ec 'ip link set eth0 mtu 65535; cd /proc/sys/net/ipv4
    echo 1 >ip_forward; echo 0 >conf/all/send_redirects; echo 0 >conf/eth0/send_redirects'
  ip link set "$name" mtu 65535
  ip address add "$address/32" dev "$name" scope host
fi
ip -oneline link show dev "$name" | cut -d: -f1
