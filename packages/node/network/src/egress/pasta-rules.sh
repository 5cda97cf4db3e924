# Runs after tap-rules.sh, and works around two bugs of old versions of pasta, such as Debian 12's.
#
# It answers a SYN to a closed port with a reset that lacks ACK, which TCP ignores. A user namespace may not edit packets,
# so the SYN is refused when it is sent again. And it takes each IP fragment for a whole datagram, with which a pod could
# reach any port and exceed its flows. Later versions drop fragments too.
socket='ip saddr . tcp sport . ip daddr . tcp dport'
nft -f - <<END
table ip egress {
  set refused { type ipv4_addr . inet_service . ipv4_addr . inet_service; flags dynamic, timeout; timeout 5s; size 65535; }
  chain resets {
    type filter hook forward priority filter - 1;
    iifname "egress" tcp flags == rst ct status & assured == 0 add @refused { ip daddr . tcp dport . ip saddr . tcp sport }
    oifname "egress" tcp flags == syn $socket @refused delete @refused { $socket } reject with tcp reset
  }
}
table netdev egress {
  chain fragments {
    type filter hook egress device "egress" priority filter;
    ip frag-off & 0x3fff != 0 drop
  }
}
END
