# Opens a transparent socket on the loopback address. Arguments: IPv4 or IPv6, then one of
#   tcp ARGV...   listens, and executes ARGV with the listener's descriptor as its last argument
#   udp NUMBER    relays datagrams over stdin and stdout; NUMBER is that of the system call recvmsg
use Socket qw(:DEFAULT :addrinfo IN6ADDR_LOOPBACK);
# The numbers: the level of the socket options, IP_TRANSPARENT and IP_RECVORIGDSTADDR, or their IPv6 equivalents.
my ($family, $loopback, $level, $transparent, $tellsTarget) = shift eq 'IPv4'
  ? (PF_INET, pack_sockaddr_in(0, INADDR_LOOPBACK), 0, 19, 20)
  : (PF_INET6, pack_sockaddr_in6(0, IN6ADDR_LOOPBACK), 41, 75, 74);
sub socketAt {
  my ($type, $address, $socket) = @_;
  socket($socket, $family, $type, 0) && setsockopt($socket, $level, $transparent, 1) && bind($socket, $address) && $socket;
}

if (shift eq 'tcp') {
  my $socket = socketAt(SOCK_STREAM, $loopback) or die "transparent socket: $!\n";
  listen($socket, 511) or die "listen: $!\n";
  # F_SETFD: clears close-on-exec.
  fcntl($socket, 2, 0);
  exec @ARGV, fileno($socket) or die "exec: $!\n";
}

# Writes its port, then a line "flow host port payload" for each datagram; reads a line "flow payload" for each reply.
# A flow is the socket addresses of sender and target, so no table is needed. Flows and payloads are hexadecimal.
# The program exits when its input ends, and thus with its owner.
my $recvmsg = shift;
my $socket = socketAt(SOCK_DGRAM, $loopback) or die "transparent socket: $!\n";
setsockopt($socket, $level, $tellsTarget, 1) or die "original destination: $!\n";
my $size = length $loopback;
my ($sender, $control, $payload) = map { "\0" x $_ } $size, 64, 65536;
sub numeric { (getnameinfo($_[0], NI_NUMERICHOST | NI_NUMERICSERV))[1, 2] }
sub take {
  my $iovec = pack 'P L!', $payload, length $payload;
  my $msghdr = pack 'P L x![P] P L! P L! i x![P]', $sender, $size, $iovec, 1, $control, length $control, 0;
  my $length = syscall $recvmsg + 0, fileno($socket), $msghdr, MSG_DONTWAIT;
  return if $length < 0;
  my $target = unpack "x[L! i i] a$size", $control;
  print join(' ', unpack('H*', $sender . $target), numeric($target), unpack('H*', substr $payload, 0, $length)), "\n";
}
sub answer {
  my ($flow, $bytes) = map { pack 'H*', $_ } @_;
  my $from = socketAt(SOCK_DGRAM, substr $flow, $size) or return;
  send $from, $bytes, MSG_DONTWAIT, substr $flow, 0, $size;
}
$| = 1;
print((numeric(getsockname $socket))[1], "\n");
my ($watched, $lines) = ('', '');
vec($watched, $_, 1) = 1 for 0, fileno $socket;
while (select(my $ready = $watched, undef, undef, undef) > 0) {
  take() if vec $ready, fileno $socket, 1;
  next unless vec $ready, 0, 1;
  sysread STDIN, $lines, 65536, length $lines or exit;
  answer(split / /, substr($lines, 0, $end + 1, '') =~ s/\n//r, 2) while ($end = index $lines, "\n") >= 0;
}
