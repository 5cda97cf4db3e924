/**
 * Transparent sockets (IP_TRANSPARENT), which accept traffic for foreign addresses. Perl opens them, because Node can
 * neither set the option nor read a datagram's original destination. They are bound to the loopback of the cluster
 * namespaces, so only the rules in `egress.sh` lead to them.
 */
import { once } from 'node:events';
import { Server } from 'node:net';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { type DialTarget, type IpFamily, OperatingError, assert } from '@flotilla/base';
import { type ChildProcess, readScript, spawn, type StdioOptions } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { type ClusterNamespaces, enterNamespaces } from './cluster-namespaces.ts';

export interface EgressDatagram {
  /** Identifies the flow: equal for all datagrams with the same source and destination. */
  readonly flow: string;
  readonly target: DialTarget;
  readonly payload: Buffer;
}

export interface TransparentDatagrams {
  readonly port: number;
  /** Sets the only receiver. Datagrams that arrived earlier are dropped. */
  receive(receiver: (datagram: EgressDatagram) => void): void;
  /** Replies to a flow's source, from the flow's destination address. Drops the payload if the send buffer is full. */
  answer(flow: string, payload: Buffer): void;
  close(): Promise<void>;
}

const waitingMaxBytes = 4 * 1024 * 1024;

const program = readScript(new URL('./transparent-sockets.pl', import.meta.url));

const handOver = `
const server = require('net').createServer().listen({ fd: Number(process.argv[1]) }, () =>
  process.send({ port: server.address().port }, server, () => process.exit()));`;

/** Architecture → syscall number of `recvmsg`. Newer architectures use Linux's generic table. */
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
  const args = [family, 'tcp', process.execPath, '-e', handOver];
  const child = startPerl(namespaces, args, ['ignore', 'ignore', 'pipe', 'ipc']);
  const handed = once(child, 'message') as Promise<[{ readonly port: number }, unknown]>;
  const [{ port }, server] = await unlessEnded(child, handed);
  if (server instanceof Server) return { server, port };
  throw new OperatingError('EGRESS_FAILED', 'failed to open the egress listener');
}

/** @throws OperatingError `EGRESS_FAILED` */
export async function openTransparentDatagrams(
  namespaces: ClusterNamespaces,
  family: IpFamily,
): Promise<TransparentDatagrams> {
  const recvmsg = recvmsgNumbers[process.arch] ?? genericRecvmsgNumber;
  const child = startPerl(namespaces, [family, 'udp', String(recvmsg)], 'pipe');
  const { stdin, stdout } = child;
  assert(stdin !== null && stdout !== null, 'the pipes that were asked for are there');
  const ended = new Promise<void>((resolve) => child.once('close', () => resolve()));
  // The program exited with the namespaces, so nobody is left to receive a reply.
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

function startPerl(namespaces: ClusterNamespaces, args: readonly string[], stdio: StdioOptions): ChildProcess {
  return spawn('nsenter', [...enterNamespaces(namespaces), 'perl', '-e', program, ...args], {
    env: toolEnvironment(),
    stdio,
  });
}

/** @throws OperatingError `EGRESS_FAILED` with the child's stderr, if the child exits before it is ready */
async function unlessEnded<T extends object>(child: ChildProcess, ready: Promise<T>): Promise<T> {
  const errorOutput = child.stderr ? text(child.stderr) : Promise.resolve('');
  const found = await Promise.race([ready, once(child, 'close').then(() => undefined)]);
  if (found) return found;
  throw new OperatingError('EGRESS_FAILED', (await errorOutput).trim() || 'failed to open the egress socket');
}
