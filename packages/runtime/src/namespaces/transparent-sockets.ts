/**
 * Sockets of a world that take what is sent to addresses that are not their own. Perl opens them, because Node can neither set the option
 * nor learn where a datagram was sent to. The sockets are bound to the world's loopback, so only the rules of `way-out.ts` lead there.
 */
import { once } from 'node:events';
import { Server } from 'node:net';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { type DialTarget, type IpFamily, OperatingError, assert } from '@flotilla/base';
import { type ChildProcess, type StdioOptions, spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { type ClusterNamespaces, enterNamespaces } from './cluster-namespaces.ts';

export interface EgressDatagram {
  /** The same for all datagrams from one address and port to one target. */
  readonly flow: string;
  readonly target: DialTarget;
  readonly payload: Buffer;
}

export interface TransparentDatagrams {
  readonly port: number;
  /** Sets the one receiver. Earlier datagrams are dropped. */
  receive(receiver: (datagram: EgressDatagram) => void): void;
  /** Sends to the sender of a flow, in the name of the flow's target. Drops the payload when too many bytes wait. */
  answer(flow: string, payload: Buffer): void;
  close(): Promise<void>;
}

const waitingMaxBytes = 4 * 1024 * 1024;

/** First argument: the family. Numbers: the level of the family's options, IP_TRANSPARENT and IP_RECVORIGDSTADDR or their twins of IPv6. */
const prelude = `
use Socket qw(:DEFAULT :addrinfo IN6ADDR_LOOPBACK);
my ($family, $loopback, $level, $transparent, $tellsTarget) = shift eq 'IPv4'
  ? (PF_INET, pack_sockaddr_in(0, INADDR_LOOPBACK), 0, 19, 20)
  : (PF_INET6, pack_sockaddr_in6(0, IN6ADDR_LOOPBACK), 41, 75, 74);
sub socketAt {
  my ($type, $address, $socket) = @_;
  socket($socket, $family, $type, 0) && setsockopt($socket, $level, $transparent, 1) && bind($socket, $address) && $socket;
}`;

/** Opens the listener and then executes Node, which hands the listener over. Number: F_SETFD. */
const listenerProgram = `${prelude}
my $socket = socketAt(SOCK_STREAM, $loopback) or die "transparent socket: $!\\n";
listen($socket, 511) or die "listen: $!\\n";
fcntl($socket, 2, 0);
exec @ARGV, fileno($socket);`;

const handOver = `
const server = require('net').createServer().listen({ fd: Number(process.argv[1]) }, () =>
  process.send({ port: server.address().port }, server, () => process.exit()));`;

/**
 * Second argument: the number of the system call `recvmsg`. Writes its port, then a line `flow host port payload` for each datagram; reads a
 * line `flow payload` for each answer. A flow is the socket addresses of sender and target, so the program keeps no table. Flows and payloads
 * are hexadecimal. The program ends with its input, and thus with its owner.
 */
const datagramProgram = `${prelude}
my $recvmsg = shift;
my $socket = socketAt(SOCK_DGRAM, $loopback) or die "transparent socket: $!\\n";
setsockopt($socket, $level, $tellsTarget, 1) or die "original destination: $!\\n";
my $size = length $loopback;
my ($sender, $control, $payload) = map { "\\0" x $_ } $size, 64, 65536;
sub numeric { (getnameinfo($_[0], NI_NUMERICHOST | NI_NUMERICSERV))[1, 2] }
sub take {
  my $iovec = pack 'P L!', $payload, length $payload;
  my $msghdr = pack 'P L x![P] P L! P L! i x![P]', $sender, $size, $iovec, 1, $control, length $control, 0;
  my $length = syscall $recvmsg + 0, fileno($socket), $msghdr, MSG_DONTWAIT;
  return if $length < 0;
  my $target = unpack "x[L! i i] a$size", $control;
  print join(' ', unpack('H*', $sender . $target), numeric($target), unpack('H*', substr $payload, 0, $length)), "\\n";
}
sub answer {
  my ($flow, $bytes) = map { pack 'H*', $_ } @_;
  my $from = socketAt(SOCK_DGRAM, substr $flow, $size) or return;
  send $from, $bytes, MSG_DONTWAIT, substr $flow, 0, $size;
}
$| = 1;
print((numeric(getsockname $socket))[1], "\\n");
my ($watched, $lines) = ('', '');
vec($watched, $_, 1) = 1 for 0, fileno $socket;
while (select(my $ready = $watched, undef, undef, undef) > 0) {
  take() if vec $ready, fileno $socket, 1;
  next unless vec $ready, 0, 1;
  sysread STDIN, $lines, 65536, length $lines or exit;
  answer(split / /, substr($lines, 0, $end + 1, '') =~ s/\\n//r, 2) while ($end = index $lines, "\\n") >= 0;
}`;

/** Processor → number of `recvmsg`. Newer processors share the number of Linux's generic table. */
const recvmsgNumbers: Readonly<Record<string, number>> = { x64: 47, ia32: 372, arm: 297, ppc64: 342, s390x: 372 };
const genericRecvmsgNumber = 212;

/**
 * A listener whose connections have the original destination as their local address. @throws OperatingError
 * `EGRESS_FAILED`
 */
export async function openTransparentListener(
  namespaces: ClusterNamespaces,
  family: IpFamily,
): Promise<{ readonly server: Server; readonly port: number }> {
  const words = [listenerProgram, family, process.execPath, '-e', handOver];
  const child = startPerl(namespaces, words, ['ignore', 'ignore', 'pipe', 'ipc']);
  const handed = once(child, 'message') as Promise<[{ readonly port: number }, unknown]>;
  const [{ port }, server] = await unlessEnded(child, handed);
  if (server instanceof Server) return { server, port };
  throw new OperatingError('EGRESS_FAILED', 'no listener came out of the world');
}

/** @throws OperatingError `EGRESS_FAILED` */
export async function openTransparentDatagrams(
  namespaces: ClusterNamespaces,
  family: IpFamily,
): Promise<TransparentDatagrams> {
  const recvmsg = recvmsgNumbers[process.arch] ?? genericRecvmsgNumber;
  const child = startPerl(namespaces, [datagramProgram, family, String(recvmsg)], 'pipe');
  const { stdin, stdout } = child;
  assert(stdin !== null && stdout !== null, 'the pipes that were asked for are there');
  const ended = new Promise<void>((resolve) => child.once('close', () => resolve()));
  // The program has ended with its world, and nobody is left to get an answer.
  stdin.on('error', () => stdin.destroy());
  const lines = createInterface({ input: stdout });
  const [port] = await unlessEnded(child, once(lines, 'line') as Promise<[string]>);
  return {
    port: Number(port),
    receive: (receiver) => void lines.on('line', (line) => receiver(parseDatagram(line))),
    answer(flow, payload) {
      if (stdin.writable && stdin.writableLength < waitingMaxBytes) stdin.write(`${flow} ${payload.toString('hex')}\n`);
    },
    close() {
      lines.removeAllListeners('line');
      stdin.destroy();
      return ended;
    },
  };
}

function parseDatagram(line: string): EgressDatagram {
  const [flow = '', host = '', port = '', payload = ''] = line.split(' ');
  return { flow, target: { host, port: Number(port) }, payload: Buffer.from(payload, 'hex') };
}

function startPerl(namespaces: ClusterNamespaces, words: readonly string[], stdio: StdioOptions): ChildProcess {
  return spawn('nsenter', [...enterNamespaces(namespaces), 'perl', '-e', ...words], { env: toolEnvironment(), stdio });
}

/** @throws OperatingError `EGRESS_FAILED` with the child's complaint, when the child ends before it is ready */
async function unlessEnded<T extends object>(child: ChildProcess, ready: Promise<T>): Promise<T> {
  const complaint = child.stderr ? text(child.stderr) : Promise.resolve('');
  const found = await Promise.race([ready, once(child, 'close').then(() => undefined)]);
  if (found) return found;
  throw new OperatingError('EGRESS_FAILED', (await complaint).trim() || 'no socket came out of the world');
}
