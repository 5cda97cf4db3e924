# Reports which nftables tables change in this network namespace, until stdin is closed. The script reads the same
# kernel notifications as `nft monitor`, but extracts only the table's name. `nft monitor` itself would keep the whole
# ruleset in memory and format every element.
#
# The script prints "ready" once it is listening. Then it prints "SENDER FAMILY NAME" once for each table that a
# transaction changes. SENDER is the netlink port of the process that made the change, and FAMILY is the number of the
# table's family. If notifications were lost, it prints "SENDER" alone, with 0 for an unknown sender.
$| = 1;
# Signals are ignored because a terminal or a service manager signals all processes together, and the parent process
# must decide when this script exits.
$SIG{$_} = 'IGNORE' for qw(HUP INT TERM);

socket my $socket, AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER or die "socket: $!\n";
# The receive buffer's size is only a limit, and uses no memory until messages are queued. Only the host's root may
# exceed net.core.rmem_max, so other users fall back to SO_RCVBUF.
setsockopt $socket, SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20 or setsockopt $socket, SOL_SOCKET, SO_RCVBUF, 64 << 20;
bind $socket, pack 'S x2 L L', AF_NETLINK, 0, 1 << NFNLGRP_NFTABLES - 1 or die "bind: $!\n";
my $own_port = unpack 'x4 L', getsockname $socket;

# Each nftables transaction increments the generation number, and each of its messages carries the low 16 bits of that
# number.
my ($generation, $generation_at_loss, %reported);
# Whether a generation was skipped, and which senders were seen, since the socket's queue was last empty.
my ($has_gap, %senders);

sub read_messages {
  my ($data) = @_;
  for (my $at = 0; $at < length $data;) {
    my ($length, $type, $sender, $family, $its_generation, $name) = unpack 'L S x6 L C x n x4 Z*', substr $data, $at, 288;
    $at += ($length + 3) & ~3;
    if ($sender == $own_port) {
      # This message is the response to the script's own GETGEN request. If the generation has advanced since the
      # overflow, all messages of the latest transactions may have been lost.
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
    # A NEWGEN message ends a transaction and names no table. In every other message, the first attribute is the table's
    # name.
    next if $type == (NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_NEWGEN) or $name =~ /\s/;
    print "$sender $family $name\n" unless $reported{"$family $name"}++;
  }
}

sub ask_for_generation {
  my $type = NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_GETGEN;
  send $socket, pack('L S S L L x4', 20, $type, NLM_F_REQUEST, 0, 0), 0 or die "send: $!\n";
}

# Reports that notifications were lost, which happens when a large transaction overflows the socket. The report names
# the senders if they are known, so that the parent process can ignore losses caused by its own large writes.
sub report_loss {
  # The sender is also unknown while an earlier GETGEN is unanswered, because its response may be among the lost
  # messages.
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
    if (defined recv $socket, my $data, 1 << 16, MSG_DONTWAIT) { read_messages $data }
    elsif ($! == ENOBUFS) { $has_lost = 1 }
    elsif ($! == EAGAIN) { last }
    else { die "recv: $!\n" }
  }
  report_loss if $has_lost;
}
