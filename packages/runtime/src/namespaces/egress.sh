# Redirects the egress traffic of one IP family to the transparent sockets. Replaces the rules and routes of an earlier owner.
# Arguments: the family for nft and for ip, the loopback address, the TCP port, the UDP port, the internal ranges
# (comma-separated), and then each external range.
set -e
ip=$1 family=$2 loopback=$3 tcp=$4 udp=$5 internal=$6
shift 6
# The mark that directs a packet to the sockets, and the routing table that does it.
mark=1 routes=100
nft -f - <<END
add table $ip egress
delete table $ip egress
table $ip egress {
  chain prerouting {
    type filter hook prerouting priority mangle;
    $ip daddr { $internal } accept
    meta l4proto tcp tproxy to $loopback:$tcp meta mark set $mark accept
    meta l4proto udp tproxy to $loopback:$udp meta mark set $mark accept
  }
}
END
# Bridged frames would pass these rules too early, and the socket chosen for them would be forgotten.
bridged=/proc/sys/net/bridge/bridge-nf-call-$ip"tables"
if [ -e $bridged ]; then echo 0 > $bridged; fi
if [ -z "$(ip $family rule list table $routes)" ]; then ip $family rule add fwmark $mark lookup $routes; fi
# A table that never had a route cannot be flushed.
{ echo route replace local default dev lo table $routes; echo route flush table $routes
  for range; do echo route replace local "$range" dev lo table $routes; done; } | ip $family -batch -
