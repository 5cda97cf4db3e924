# Adds and removes one IPv4 address on one Ethernet link, and sends and receives ARP packets for that address. This is a
# Perl script because Node has neither netlink nor packet sockets.
# Arguments: the link's name, and the address.
#
# The script prints "ready". Then it reads one command from each line of stdin, and prints "done" after each command:
#   hold UNTIL   adds or renews the address, with a lifetime that ends when /proc/uptime reaches UNTIL
#   drop         removes the address
#   probe        sends an ARP probe, to find out whether another machine has the address (RFC 5227)
#   claim        sends an ARP probe with a mark that other Flotilla servers recognize
#   announce     sends an ARP announcement that this link has the address
# The script prints "answer MAC" for each received packet whose sender has the address, and "claim MAC" for each
# received claim. When stdin is closed, it removes the address if it added it, and exits. So the address does not
# outlive a parent process that is killed.
$| = 1;
# Signals are ignored because a terminal or a service manager signals all processes together, and the parent process
# must decide when this script exits.
$SIG{$_} = 'IGNORE' for qw(HUP INT TERM PIPE);
my ($link, $address) = ($ARGV[0], pack 'C4', split /\./, $ARGV[1]);
my ($no_address, $no_mac, $broadcast) = ("\0" x 4, "\0" x 6, "\xff" x 6);
# The mark that identifies a claim. It is sent as the target hardware address, a field that receivers of an ARP request
# ignore.
my $claim_mark = "\x02flota";

socket my $netlink, AF_NETLINK, SOCK_RAW, NETLINK_ROUTE or die "netlink socket: $!\n";
socket my $arp, AF_PACKET, SOCK_DGRAM, 0 or die "packet socket: $!\n";

sub read_link {
  my ($request, $format) = @_;
  my $data = pack 'Z16 x24', $link;
  ioctl $arp, $request, $data or die "$link: $!\n";
  return unpack "x16 $format", $data;
}
my ($index, $mac) = (read_link(SIOCGIFINDEX, 'i'), read_link(SIOCGIFHWADDR, 'x2 a6'));
my $everybody = pack 'S n i S C C a8', AF_PACKET, ETH_P_ARP, $index, 0, 0, ETH_ALEN, $broadcast;
bind $arp, $everybody or die "bind to $link: $!\n";

sub mac_text { join ':', unpack '(H2)6', $_[0] }

# Adds or removes the address with a netlink request. Returns the kernel's error number, or 0 on success. The prefix
# length is 32, so that the address never becomes the source address of the machine's own connections.
sub change_address {
  my ($type, $flags, $attributes) = @_;
  my $body = pack('C4 L', AF_INET, 32, 0, 0, $index) . pack('(S S a4)2', 8, IFA_LOCAL, $address, 8, IFA_ADDRESS, $address);
  $body .= $attributes;
  my $header = pack 'L S S L L', 16 + length $body, $type, NLM_F_REQUEST | NLM_F_ACK | $flags, 0, 0;
  send $netlink, $header . $body, 0 or die "netlink: $!\n";
  defined recv $netlink, my $reply, 4096, 0 or die "netlink: $!\n";
  return 0 - unpack 'x16 i', $reply;
}

my $has_added;

# Adds or renews the address until the given uptime. The deadline is absolute, so a command that was delayed in the pipe
# past its deadline, for example while the machine was paused, does not add the address.
sub hold {
  my ($until) = @_;
  open my $uptime, '<', '/proc/uptime' or die "/proc/uptime: $!\n";
  my $seconds = int($until - (split ' ', <$uptime>)[0] + 0.5);
  return if $seconds < 1;
  $has_added = 1;
  $! = change_address(RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, pack 'S S L4', 20, IFA_CACHEINFO, $seconds, $seconds, 0, 0);
  die "adding the address to $link: $!\n" if $! != 0;
}

sub drop {
  $has_added = 0;
  $! = change_address(RTM_DELADDR, 0, '');
  die "removing the address from $link: $!\n" if $! != 0 and $! != EADDRNOTAVAIL;
}

END { drop() if $has_added }

# Broadcasts an ARP request for the address. If the link's queue is full, the packet is dropped without an error, like
# any other lost packet.
sub request {
  my ($sender, $target_mac) = @_;
  my $packet = pack 'n n C C n a6 a4 a6 a4', ARPHRD_ETHER, ETH_P_IP, ETH_ALEN, length $address, ARPOP_REQUEST,
    $mac, $sender, $target_mac, $address;
  send $arp, $packet, MSG_DONTWAIT, $everybody or $! == ENOBUFS or $! == EAGAIN or die "sending on $link: $!\n";
}

my %commands = (
  hold => \&hold,
  drop => \&drop,
  probe => sub { request $no_address, $no_mac },
  claim => sub { request $no_address, $claim_mark },
  announce => sub { request $address, $no_mac },
);

# Reads the pending ARP packets, and prints the answers and claims among them. Each call reads a limited number of
# packets and reports each sender once, so that a flood of packets cannot delay the commands.
sub read_packets {
  my %reported;
  for (1 .. 1000) {
    my $packet;
    unless (defined recv $arp, $packet, 64, MSG_DONTWAIT) {
      return if $! == EAGAIN;
      die "receiving on $link: $!\n";
    }
    next if length $packet < 28;
    my ($sender_mac, $sender, $target_mac, $target) = unpack 'x8 a6 a4 a6 a4', $packet;
    my $is_claim = $sender eq $no_address && $target eq $address && $target_mac eq $claim_mark;
    next if $sender_mac eq $mac or not $is_claim || $sender eq $address;
    my $line = ($is_claim ? 'claim ' : 'answer ') . mac_text($sender_mac);
    print "$line\n" unless $reported{$line}++;
  }
}

print "ready\n";
my ($inputs, $pending) = ('', '');
vec($inputs, $_, 1) = 1 for 0, fileno $arp;
for (;;) {
  select(my $readable = $inputs, undef, undef, undef) > 0 or next;
  read_packets if vec $readable, fileno $arp, 1;
  next unless vec $readable, 0, 1;
  sysread STDIN, $pending, 4096, length $pending or exit;
  while ($pending =~ s/^(\w+) ?(.*)\n//) {
    my ($command, $argument) = ($1, $2);
    $commands{$command}->($argument);
    print "done\n";
  }
}
