# Opens the transparent sockets of the built-in egress proxy. The first argument is IPv4 or IPv6, followed by one of:
#   tcp ARGV...            listens, and executes ARGV with the listener's descriptor as its last argument
#   packets NUMBER GROUP   relays packets over stdin and stdout; NUMBER is the system call number of recvmsg, and
#                          GROUP is the NFLOG group that receives the SYN packets
use Socket qw(getnameinfo pack_sockaddr_in pack_sockaddr_in6 INADDR_LOOPBACK IN6ADDR_LOOPBACK NI_NUMERICHOST NI_NUMERICSERV);
my $is4 = shift eq 'IPv4';
my ($family, $loopback, $level, $transparent, $receive_target) = $is4
  ? (AF_INET, pack_sockaddr_in(0, INADDR_LOOPBACK), SOL_IP, IP_TRANSPARENT, IP_RECVORIGDSTADDR)
  : (AF_INET6, pack_sockaddr_in6(0, IN6ADDR_LOOPBACK), SOL_IPV6, IPV6_TRANSPARENT, IPV6_RECVORIGDSTADDR);
sub bind_transparent {
  my ($type, $address, $socket) = @_;
  socket($socket, $family, $type, 0) && setsockopt($socket, $level, $transparent, 1) && bind($socket, $address) && $socket;
}

if (shift eq 'tcp') {
  my $socket = bind_transparent(SOCK_STREAM, $loopback) or die "transparent socket: $!\n";
  listen($socket, 511) or die "listen: $!\n";
  # F_SETFD clears close-on-exec, so that the executed program inherits the listener.
  fcntl($socket, F_SETFD, 0);
  exec @ARGV, fileno($socket) or die "exec: $!\n";
}

# In packets mode, the script first prints its UDP port. Then it prints a line "udp FLOW HOST PORT HOST PORT PAYLOAD"
# (source, then target) for each datagram, and a line "syn PACKET" for each SYN. It reads the lines "udp FLOW PAYLOAD"
# and "ip MARK PACKET", and sends those packets.
#
# FLOW consists of the socket addresses of the source and the target, so the script needs no table of flows. Flows,
# payloads and packets are hexadecimal. The script exits when stdin closes, so it does not outlive its parent process.
my ($recvmsg, $group) = @ARGV;
my $socket = bind_transparent(SOCK_DGRAM, $loopback) or die "transparent socket: $!\n";
setsockopt($socket, $level, $receive_target, 1) or die "original destination: $!\n";
# With IPPROTO_RAW, the packets that are sent on this socket include their own IP header.
socket(my $raw, $family, SOCK_RAW, IPPROTO_RAW) or die "raw socket: $!\n";

# Opens a netlink socket to receive the logged SYN packets. The NFULNL_MSG_CONFIG
# message binds the socket to the NFLOG group, and requests whole packets, delivered one at a time. Each attribute
# consists of its length, its type and its value.
socket(my $log, AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER) or die "netlink socket: $!\n";
setsockopt($log, SOL_SOCKET, SO_RCVBUF, 1 << 22);
my $config = pack 'x2 n  S S C x3  S S N C x3  S S N', $group,
  5, NFULA_CFG_CMD, NFULNL_CFG_CMD_BIND,
  10, NFULA_CFG_MODE, 2048, NFULNL_COPY_PACKET,
  8, NFULA_CFG_QTHRESH, 1;
my $header = pack 'L S S x8', 16 + length $config, NFNL_SUBSYS_ULOG << 8 | NFULNL_MSG_CONFIG, NLM_F_REQUEST | NLM_F_ACK;
send $log, $header . $config, 0;
recv $log, my $ack, 4096, 0;
die "NFLOG: $!\n" if $! = -unpack 'x16 l', $ack;

my $size = length $loopback;
my ($sender, $control, $payload) = map { "\0" x $_ } $size, 64, 65536;
sub numeric { (getnameinfo($_[0], NI_NUMERICHOST | NI_NUMERICSERV))[1, 2] }
sub read_datagram {
  my $iovec = pack 'P L!', $payload, length $payload;
  my $msghdr = pack 'P L x![P] P L! P L! i x![P]', $sender, $size, $iovec, 1, $control, length $control, 0;
  my $length = syscall $recvmsg + 0, fileno($socket), $msghdr, MSG_DONTWAIT;
  return if $length < 0;
  my $target = unpack "x[L! i i] a$size", $control;
  my ($flow, $bytes) = map { unpack 'H*', $_ } $sender . $target, substr $payload, 0, $length;
  print join(' ', 'udp', $flow, numeric($sender), numeric($target), $bytes), "\n";
}
sub read_syn {
  # recv fails after the socket has overflowed. The error can be ignored, because the senders retransmit their lost
  # SYNs.
  defined recv $log, my $message, 65536, MSG_DONTWAIT or return;
  for (my $at = 20; $at < unpack 'L', $message;) {
    my ($length, $type) = unpack "x$at S S", $message;
    print 'syn ', unpack('H*', substr $message, $at + 4, $length - 4), "\n" if $type == NFULA_PAYLOAD;
    $at += ($length + 3) & ~3;
  }
}
sub send_datagram {
  my ($flow, $bytes) = map { pack 'H*', $_ } @_;
  my $from = bind_transparent(SOCK_DGRAM, substr $flow, $size) or return;
  send $from, $bytes, MSG_DONTWAIT, substr $flow, 0, $size;
}
sub send_packet {
  my ($mark, $packet) = ($_[0] + 0, pack 'H*', $_[1]);
  setsockopt($raw, SOL_SOCKET, SO_MARK, $mark);
  my $to = unpack $is4 ? 'x16 a4' : 'x24 a16', $packet;
  send $raw, $packet, MSG_DONTWAIT, $is4 ? pack_sockaddr_in(0, $to) : pack_sockaddr_in6(0, $to);
}
$| = 1;
print((numeric(getsockname $socket))[1], "\n");
my ($watched, $lines) = ('', '');
vec($watched, $_, 1) = 1 for 0, fileno $socket, fileno $log;
while (select(my $ready = $watched, undef, undef, undef) > 0) {
  read_datagram() if vec $ready, fileno $socket, 1;
  read_syn() if vec $ready, fileno $log, 1;
  next unless vec $ready, 0, 1;
  sysread STDIN, $lines, 65536, length $lines or exit;
  while ((my $end = index $lines, "\n") >= 0) {
    my ($kind, @fields) = split / /, substr($lines, 0, $end + 1, '') =~ s/\n//r, 3;
    $kind eq 'udp' ? send_datagram(@fields) : send_packet(@fields);
  }
}
