# Redirects the egress traffic of one IP family to the transparent sockets. Replaces the rules of an earlier provider.
# Arguments: the family for nft and for ip, its address type, the loopback address, the TCP port, the UDP port, the NFLOG
# group, and the internal ranges (comma-separated).
set -e
ip=$1 family=$2 type=$3 loopback=$4 tcp=$5 udp=$6 group=$7 internal=$8
# The mark that directs a packet to the sockets, and the routing table that does it.
mark=1 routes=100
# A SYN goes to the proxy alone, which sends it again, with the mark, once the target has accepted.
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
# Bridged frames would pass these rules too early, and the socket chosen for them would be forgotten.
bridged=/proc/sys/net/bridge/bridge-nf-call-$ip"tables"
if [ -e $bridged ]; then echo 0 > $bridged; fi
if [ -z "$(ip $family rule list table $routes)" ]; then ip $family rule add fwmark $mark lookup $routes; fi
ip $family route replace local default dev lo table $routes
