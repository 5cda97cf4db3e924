# Routes IPv4 egress traffic to a tap device, to which pasta or slirp4netns attaches. Replaces the rules of any earlier
# egress provider.
# Arguments: the device's address; its router's address; the internal ranges (comma-separated); the maximum number of
# TCP connections per source address; the maximum number of other flows per source address.
set -e
address=$1 router=$2 internal=$3 connections=$4 flows=$5
nft -f - <<END
add table ip egress
delete table ip egress
table ip egress {
  set connections { type ipv4_addr; flags dynamic; size 65535; }
  set flows { type ipv4_addr; flags dynamic; size 65535; }
  chain forward {
    type filter hook forward priority filter;
    oifname != "egress" accept
    ip daddr { $internal } drop
    ct state invalid drop
    ct state new meta l4proto tcp add @connections { ip saddr ct count over $connections } reject with tcp reset
    ct state new meta l4proto != tcp add @flows { ip saddr ct count over $flows } drop
  }
  chain postrouting {
    type nat hook postrouting priority srcnat;
    oifname "egress" masquerade
  }
}
END
# An earlier run of pasta-rules.sh may have left this table behind.
nft delete table netdev egress 2>/dev/null || :
# Bridged traffic between nodes bypasses netfilter, because it needs no connection tracking in this namespace.
bridged=/proc/sys/net/bridge/bridge-nf-call-iptables
if [ -e $bridged ]; then echo 0 > $bridged; fi
echo 1 > /proc/sys/net/ipv4/ip_forward
if [ -e /proc/sys/net/ipv4/conf/egress ]; then ip link delete egress; fi
ip -batch - <<END
tuntap add egress mode tap
link set egress up mtu 65520
address add $address/24 dev egress
route add default via $router
END
