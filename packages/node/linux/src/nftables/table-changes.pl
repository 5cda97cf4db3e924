# Reports which tables of nftables are changed in this network namespace, until stdin is closed. `nft monitor` would hold the whole
# ruleset in memory and format every element. This reads the same notifications of the kernel, and only their table.
#
# It prints "ready" once it listens. Then it prints "SENDER FAMILY NAME" once for each transaction and table, with the sender's netlink
# port and the family's number. After a loss of notifications it prints "SENDER" alone; the sender is 0 if it is not known.
$| = 1;
# A terminal or a service manager signals all processes at once. The parent decides when this one ends.
$SIG{$_} = 'IGNORE' for qw(HUP INT TERM);
my ($AF_NETLINK, $SOCK_RAW, $NETLINK_NETFILTER, $NFNLGRP_NFTABLES) = (16, 3, 12, 7);
my ($SOL_SOCKET, $SO_RCVBUF, $SO_RCVBUFFORCE, $MSG_DONTWAIT, $EAGAIN, $ENOBUFS) = (1, 8, 33, 64, 11, 105);
my ($NFT_MSG_NEWGEN, $NFT_MSG_GETGEN, $NLM_F_REQUEST) = (0xa0f, 0xa10, 1);

socket my $socket, $AF_NETLINK, $SOCK_RAW, $NETLINK_NETFILTER or die "socket: $!\n";
# The size is a limit, and takes no memory until it is used. Only the machine's root may exceed net.core.rmem_max.
setsockopt $socket, $SOL_SOCKET, $SO_RCVBUFFORCE, 64 << 20 or setsockopt $socket, $SOL_SOCKET, $SO_RCVBUF, 64 << 20;
bind $socket, pack 'S x2 L L', $AF_NETLINK, 0, 1 << $NFNLGRP_NFTABLES - 1 or die "bind: $!\n";
my $own_port = unpack 'x4 L', getsockname $socket;

# Each transaction has the next generation, and each of its messages has the low 16 bits of that number.
my ($generation, $generation_at_loss, %reported);
# These two describe the messages since the socket was last empty.
my ($has_gap, %senders);

sub read_messages {
  my ($data) = @_;
  for (my $at = 0; $at < length $data;) {
    my ($length, $type, $sender, $family, $its_generation, $name) = unpack 'L S x6 L C x n x4 Z*', substr $data, $at, 288;
    $at += ($length + 3) & ~3;
    if ($sender == $own_port) {
      # This answers GETGEN. If the generation has moved on, the last transactions may have been lost entirely.
      print "0\n" if defined $generation_at_loss and $generation_at_loss != $its_generation;
      undef $generation_at_loss;
      $generation //= $its_generation;
      next;
    }
    if ($its_generation != $generation) {
      $has_gap = 1 if $its_generation != ($generation + 1) % 65536;
      ($generation, %reported) = ($its_generation);
    }
    $senders{$sender} = 1;
    # NEWGEN ends a transaction. The first attribute of every other message is the name of its table.
    next if $type == $NFT_MSG_NEWGEN or $name =~ /\s/;
    print "$sender $family $name\n" unless $reported{"$family $name"}++;
  }
}

sub ask_for_generation {
  send $socket, pack('L S S L L x4', 20, $NFT_MSG_GETGEN, $NLM_F_REQUEST, 0, 0), 0 or die "send: $!\n";
}

# A large transaction can overflow the socket. Naming the senders lets the parent ignore its own large writes.
sub report_loss {
  # The answer to an earlier GETGEN may be among the lost messages.
  print "$_\n" for $has_gap || defined $generation_at_loss ? 0 : keys %senders;
  $generation_at_loss = $generation;
  ask_for_generation;
}

ask_for_generation;
until (defined $generation) {
  defined recv $socket, my $data, 1 << 16, 0 or die "recv: $!\n";
  read_messages $data;
}
print "ready\n";

my $inputs = '';
vec($inputs, $_, 1) = 1 for 0, fileno $socket;
for (;;) {
  select(my $readable = $inputs, undef, undef, undef) > 0 or next;
  exit if vec $readable, 0, 1;
  my $has_lost;
  ($has_gap, %senders) = (0);
  for (;;) {
    if (defined recv $socket, my $data, 1 << 16, $MSG_DONTWAIT) { read_messages $data }
    elsif ($! == $ENOBUFS) { $has_lost = 1 }
    elsif ($! == $EAGAIN) { last }
    else { die "recv: $!\n" }
  }
  report_loss if $has_lost;
}
