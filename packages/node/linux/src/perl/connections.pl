# Lists or deletes the kernel's conntrack entries, so that a node needs no `conntrack` program. An entry has keys, in which
# addresses are in hex: the source of each direction, and for UDP "DESTINATION PORT REPLY_SOURCE REPLY_PORT".
#
# Standard input has one key per line. `list` prints the distinct UDP keys of the entries that mention one of these
# addresses, and `delete` deletes the entries that have one of these keys.
my ($mode) = @ARGV;
chomp(my @keys = <STDIN>);
my %is_given = map { $_ => 1 } @keys;
my %addresses = map { quotemeta(pack 'H*', (split)[0]) => 1 } @keys;
# Searching an entry's bytes is much faster than parsing it.
my $mentions_address = join '|', keys %addresses;

socket my $socket, AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER or die "socket: $!\n";

# Sends a request, and passes each message of the response to a function. Returns the response's errno.
sub request {
  my ($command, $flags, $body, $on_message) = @_;
  my $type = NFNL_SUBSYS_CTNETLINK << 8 | $command;
  send $socket, pack('L S S x8', 16 + length $body, $type, NLM_F_REQUEST | $flags) . $body, 0 or die "send: $!\n";
  for (;;) {
    defined recv $socket, my $data, 1 << 16, 0 or die "recv: $!\n";
    for (my $at = 0; $at < length $data;) {
      my ($length, $its_type, $error) = unpack 'L S x10 l', substr $data, $at, 20;
      return -$error if $its_type == NLMSG_ERROR or $its_type == NLMSG_DONE;
      $on_message->(substr $data, $at + 16, $length - 16);
      $at += ($length + 3) & ~3;
    }
  }
}

# Returns a reference to a list of netlink attributes, indexed by their type.
sub attributes {
  my ($data, @values) = @_;
  for (my $at = 0; $at < length $data;) {
    my ($length, $type) = unpack 'S S', substr $data, $at, 4;
    $values[$type & ~NLA_F_NESTED] = substr $data, $at + 4, $length - 4;
    $at += ($length + 3) & ~3;
  }
  return \@values;
}

sub read_tuple {
  my ($ip, $protocol) = map { attributes $_ } @{attributes $_[0]}[CTA_TUPLE_IP, CTA_TUPLE_PROTO];
  my ($source, $destination) = map { unpack 'H*', $_ } grep { defined } @$ip;
  my @ports = ord $protocol->[CTA_PROTO_NUM] == IPPROTO_UDP ? @$protocol[CTA_PROTO_SRC_PORT, CTA_PROTO_DST_PORT] : ();
  return ($source, $destination, map { unpack 'n', $_ } @ports);
}

my (%udp_keys, @deletions);
$! = request IPCTNL_MSG_CT_GET, NLM_F_DUMP, pack('x4'), sub {
  my ($entry) = @_;
  return unless $entry =~ /$mentions_address/o;
  my ($original, $reply, $zone) = @{attributes substr $entry, 4}[CTA_TUPLE_ORIG, CTA_TUPLE_REPLY, CTA_ZONE];
  my ($source, $destination, undef, $port) = read_tuple $original;
  my ($reply_source, undef, $reply_port) = read_tuple $reply;
  my @udp_key = defined $port ? "$destination $port $reply_source $reply_port" : ();
  @udp_keys{@udp_key} = ();
  return unless $mode eq 'delete' and grep { $is_given{$_} } $source, $reply_source, @udp_key;
  my $tuple = pack 'S S a*', 4 + length $original, NLA_F_NESTED | CTA_TUPLE_ORIG, $original;
  push @deletions, pack('a x3', $entry) . $tuple . (defined $zone ? pack 'S S a2 x2', 6, CTA_ZONE, $zone : '');
} and die "failed to list the conntrack entries: $!\n";

print map { "$_\n" } keys %udp_keys if $mode eq 'list';
for my $deletion (@deletions) {
  $! = request IPCTNL_MSG_CT_DELETE, NLM_F_ACK, $deletion;
  die "failed to delete a conntrack entry: $!\n" if $! and $! != ENOENT;
}
