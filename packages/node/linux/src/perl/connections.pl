# Lists, deletes or pins the kernel's conntrack entries, so that a node needs no `conntrack` program. An entry has keys, in
# which addresses are in hex: the source of each direction, and for UDP "DESTINATION PORT REPLY_SOURCE REPLY_PORT".
#
# Standard input has one key per line. `list` prints the distinct UDP keys of the entries that mention one of these
# addresses, and `delete` deletes the entries that have one of these keys. `pin` replaces each entry with source NAT that
# has one of these addresses at either end of its replies.
my ($mode) = @ARGV;
chomp(my @keys = <STDIN>);
my %is_given = map { $_ => 1 } @keys;
my %addresses = map { quotemeta(pack 'H*', (split)[0]) => 1 } @keys;
# Searching an entry's bytes is much faster than parsing it.
my $mentions_address = join '|', keys %addresses;

socket my $socket, AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER or die "socket: $!\n";

sub message {
  my ($command, $flags, $body) = @_;
  return pack('L S S x8', 16 + length $body, NFNL_SUBSYS_CTNETLINK << 8 | $command, NLM_F_REQUEST | $flags) . $body;
}

# Passes each message of the next response to a function. Returns the response's errno.
sub response {
  my ($on_message) = @_;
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

sub attribute { pack 'S S a* x![L]', 4 + length $_[1], @_ }
sub nested { attribute NLA_F_NESTED | shift, join '', @_ }

# Returns the attributes of a new IPv4 entry with the same translations as the given one, or nothing if it has no ports.
sub translated_entry {
  my ($fields) = @_;
  my ($ip, $protocol, $reply_ip, $reply_protocol) =
    map { attributes $_ } map { @{attributes $_}[CTA_TUPLE_IP, CTA_TUPLE_PROTO] } @$fields[CTA_TUPLE_ORIG, CTA_TUPLE_REPLY];
  return unless defined $protocol->[CTA_PROTO_SRC_PORT];
  my $translation = sub {
    my ($type, $address, $port) = @_;
    return nested $type, attribute(CTA_NAT_V4_MINIP, $reply_ip->[$address]),
      nested CTA_NAT_PROTO, attribute CTA_PROTONAT_PORT_MIN, $reply_protocol->[$port];
  };
  my $status = unpack 'N', $fields->[CTA_STATUS];
  my $tcp = attributes($fields->[CTA_PROTOINFO] // '')->[CTA_PROTOINFO_TCP];
  # The new entry has not seen the handshake, so it can't check the window.
  my @liberal = map { attribute $_, pack 'C2', (IP_CT_TCP_FLAG_BE_LIBERAL) x 2 }
    CTA_PROTOINFO_TCP_FLAGS_ORIGINAL, CTA_PROTOINFO_TCP_FLAGS_REPLY;
  return join '',
    # The kernel applies the translations to the reply of an untranslated connection.
    nested(CTA_TUPLE_REPLY,
      nested(CTA_TUPLE_IP, attribute(CTA_IP_V4_SRC, $ip->[CTA_IP_V4_DST]), attribute(CTA_IP_V4_DST, $ip->[CTA_IP_V4_SRC])),
      nested(CTA_TUPLE_PROTO, attribute(CTA_PROTO_NUM, $protocol->[CTA_PROTO_NUM]),
        attribute(CTA_PROTO_SRC_PORT, $protocol->[CTA_PROTO_DST_PORT]),
        attribute(CTA_PROTO_DST_PORT, $protocol->[CTA_PROTO_SRC_PORT]))),
    $translation->(CTA_NAT_SRC, CTA_IP_V4_DST, CTA_PROTO_DST_PORT),
    $status & IPS_DST_NAT ? $translation->(CTA_NAT_DST, CTA_IP_V4_SRC, CTA_PROTO_SRC_PORT) : (),
    (map { attribute $_, $fields->[$_] } grep { defined $fields->[$_] } CTA_STATUS, CTA_TIMEOUT, CTA_MARK),
    $tcp ? nested CTA_PROTOINFO, nested CTA_PROTOINFO_TCP,
      attribute(CTA_PROTOINFO_TCP_STATE, attributes($tcp)->[CTA_PROTOINFO_TCP_STATE]), @liberal : ();
}

my (%udp_keys, @changes);
send $socket, message(IPCTNL_MSG_CT_GET, NLM_F_DUMP, pack 'x4'), 0 or die "send: $!\n";
$! = response sub {
  my ($entry) = @_;
  return unless $entry =~ /$mentions_address/o;
  my $fields = attributes substr $entry, 4;
  my ($original, $reply, $zone) = @$fields[CTA_TUPLE_ORIG, CTA_TUPLE_REPLY, CTA_ZONE];
  my ($source, $destination, undef, $port) = read_tuple $original;
  my ($reply_source, $reply_destination, $reply_port) = read_tuple $reply;
  my @udp_key = defined $port ? "$destination $port $reply_source $reply_port" : ();
  @udp_keys{@udp_key} = ();
  return if $mode eq 'list';
  return unless grep { $is_given{$_} } $reply_source, $mode eq 'pin' ? $reply_destination : ($source, @udp_key);
  my $identity = pack('a x3', $entry) . nested(CTA_TUPLE_ORIG, $original) . (defined $zone ? attribute CTA_ZONE, $zone : '');
  my @messages = message IPCTNL_MSG_CT_DELETE, NLM_F_ACK, $identity;
  if ($mode eq 'pin') {
    my $rest = unpack('N', $fields->[CTA_STATUS]) & IPS_SRC_NAT && translated_entry $fields or return;
    push @messages, message IPCTNL_MSG_CT_NEW, NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL, $identity . $rest;
  }
  push @changes, \@messages;
} and die "failed to list the conntrack entries: $!\n";

print map { "$_\n" } keys %udp_keys if $mode eq 'list';
for my $messages (@changes) {
  # One system call leaves a packet almost no time to create an entry between the deletion and its replacement.
  send $socket, join('', @$messages), 0 or die "send: $!\n";
  for (@$messages) {
    $! = response;
    die "failed to change a conntrack entry: $!\n" if $! and $! != ENOENT and $! != EEXIST;
  }
}
