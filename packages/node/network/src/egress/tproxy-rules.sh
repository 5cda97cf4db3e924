# Redirects the egress traffic of one IP family to the transparent sockets of the built-in proxy. Replaces the rules of
# any earlier egress provider.
# Arguments: the family as nft names it; the family as ip names it; its nft address type; the loopback address; the TCP
# port; the UDP port; the NFLOG group; the internal ranges (comma-separated).
set -e
ip=$1 family=$2 type=$3 loopback=$4 tcp=$5 udp=$6 group=$7 internal=$8
# The packet mark that directs a packet to the transparent sockets, and the number of the routing table for marked
# packets.
mark=1 routes=100
# An unmarked SYN is logged to the proxy and dropped. The proxy connects to the target, and only if the target accepts
# does the proxy resend the SYN with the mark, so that the connection of the pod is accepted too.
nft -f - <<END
add table $ip egress
delete table $ip egress
table $ip egress {
  set rates { type $type; flags dynamic, timeout; timeout 10s; size 65535; }
  chain prerouting {
    type filter hook prerouting priority mangle;
    $ip daddr { $internal } accept
    meta mark != $mark tcp flags & (syn | ack) == syn goto hold
    meta l4proto tcp tproxy to $loopback:$tcp meta mark set $mark accept
    meta l4proto udp tproxy to $loopback:$udp meta mark set $mark accept
  }
  chain hold {
    update @rates { $ip saddr limit rate over 2000/second burst 2000 packets } drop
    log group $group drop
  }
}
END
# Bridged frames must bypass netfilter. Otherwise they would traverse these rules too early, at the bridge, and the
# kernel would then discard the socket that tproxy chose for them.
bridged=/proc/sys/net/bridge/bridge-nf-call-$ip"tables"
if [ -e $bridged ]; then echo 0 > $bridged; fi
if [ -z "$(ip $family rule list table $routes)" ]; then ip $family rule add fwmark $mark lookup $routes; fi
ip $family route replace local default dev lo table $routes
