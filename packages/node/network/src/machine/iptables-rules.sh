# Inserts rules that accept the cluster's own traffic into the iptables chains in which ufw or Docker drop all unknown
# traffic. An accept rule in a separate nftables table could not override such a drop. The script prints a line for each
# rule that it inserts.
# Arguments: the cluster's IPv4 pod CIDR; the link of the probe namespace; the mark of connections that Flotilla's
# firewall has admitted; the machine's TCP ports that pods may reach without a Service, with commas; optionally the link
# of the WireGuard tunnel, and the ports that are open to it.
pods=$1 probe=$2 admitted=$3 ports=$4 tunnel=$5 tunnel_ports=$6
command -v iptables >/dev/null || exit 0
rules=$(iptables -w -S 2>/dev/null)
ending='-m comment --comment flotilla-pods -j ACCEPT'

# Inserts an ACCEPT rule for each match, if the chain drops or rejects traffic and lacks the rule. Usage: accept CHAIN
# MATCH…
accept() {
  chain=$1
  shift
  echo "$rules" | grep -qE "^-P $chain DROP|^-A $chain .*-j (DROP|REJECT|ufw-)" || return 0
  for match; do
    iptables -w -C $chain $match $ending 2>/dev/null && continue
    iptables -w -I $chain $match $ending || exit
    echo "iptables -I $chain $match $ending"
  done
}

# Pods may answer the machine, and reach it through a Service or at Flotilla's ports. The firewall decides on the rest.
accept INPUT "-s $pods -m conntrack --ctstate RELATED,ESTABLISHED,DNAT" "-s $pods -p tcp -m multiport --dports $ports" \
  "-m connmark --mark $admitted/$admitted"
if [ -n "$tunnel" ]; then
  accept INPUT "-i $tunnel -p tcp -m multiport --dports $tunnel_ports" "-i $tunnel -p udp -m multiport --dports $tunnel_ports"
fi
# Versions before 0.3.0 accepted everything from pods.
if echo "$rules" | grep -qxF -- "-A INPUT -s $pods $ending"; then iptables -w -D INPUT -s $pods $ending || exit; fi
# The Service proxy sets the mark 0x4000 on external connections to a Service. They need their own rule, because the
# Service's endpoint may not be a pod.
accept FORWARD "-s $pods" "-d $pods -m conntrack --ctstate RELATED,ESTABLISHED,DNAT" '-m connmark --mark 0x4000/0x4000'
accept OUTPUT "-d $pods" "-o $probe"
