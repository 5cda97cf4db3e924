# Routes IPv4 egress to a tap device, to which pasta or slirp4netns attaches. Replaces the rules of an earlier provider.
# Arguments: the device's address and that of its router, the internal ranges (comma-separated), and the limits for the
# TCP connections and for the other flows of one source address.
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
# Left by pasta-rules.sh.
nft delete table netdev egress 2>/dev/null || :
# Connections between nodes need no tracking here.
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
