# Adds nftables rules that work around two bugs in old versions of pasta, such as Debian 12's. Runs after tap-rules.sh.
#
# First, pasta responds to a SYN for a closed port with a reset that lacks the ACK flag, which TCP ignores. Rules in a
# user namespace may not modify packets, so these rules remember the reset and reject the retransmitted SYN.
#
# Second, pasta treats each IP fragment as a whole datagram, so a pod could use fragments to reach any port and to
# exceed its limit on flows. These rules drop fragments, as later versions of pasta do.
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
