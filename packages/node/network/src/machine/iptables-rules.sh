# Lets the cluster's own traffic through those chains of iptables in which ufw or Docker drop all that they do not know. A rule in a table
# of our own could not override that. It prints a line for each rule that it inserts.
# Arguments: the cluster's IPv4 pod CIDR; the link of the probe namespace; the mark of connections that the firewall has admitted.
pods=$1 probe=$2 admitted=$3
command -v iptables >/dev/null || exit 0
rules=$(iptables -w -S 2>/dev/null)
ending='-m comment --comment flotilla-pods -j ACCEPT'

# accept CHAIN MATCH…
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

accept INPUT "-s $pods" "-m connmark --mark $admitted/$admitted"
# The proxy sets the mark 0x4000 on connections from outside to a Service, whose endpoint may be no pod.
accept FORWARD "-s $pods" "-d $pods -m conntrack --ctstate RELATED,ESTABLISHED,DNAT" '-m connmark --mark 0x4000/0x4000'
accept OUTPUT "-d $pods" "-o $probe"

# Earlier releases let anybody reach the pods who had a route to them.
case $rules in *"-A FORWARD -d $pods $ending"*) iptables -w -D FORWARD -d $pods $ending ;; esac
