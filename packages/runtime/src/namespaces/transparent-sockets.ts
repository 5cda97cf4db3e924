/**
 * Sockets of a world that take what is sent to addresses that are not their own. Perl opens them, because Node can neither set the option
 * nor learn where a datagram was sent to. The sockets are bound to the world's loopback, so only the rules of `way-out.ts` lead there.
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

const program = readScript(new URL('./transparent-sockets.pl', import.meta.url));

const handOver = `
const server = require('net').createServer().listen({ fd: Number(process.argv[1]) }, () =>
  process.send({ port: server.address().port }, server, () => process.exit()));`;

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
  const args = [family, 'tcp', process.execPath, '-e', handOver];
  const child = startPerl(namespaces, args, ['ignore', 'ignore', 'pipe', 'ipc']);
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
  const child = startPerl(namespaces, [family, 'udp', String(recvmsg)], 'pipe');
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

function startPerl(namespaces: ClusterNamespaces, args: readonly string[], stdio: StdioOptions): ChildProcess {
  return spawn('nsenter', [...enterNamespaces(namespaces), 'perl', '-e', program, ...args], {
    env: toolEnvironment(),
    stdio,
  });
}

/** @throws OperatingError `EGRESS_FAILED` with the child's complaint, when the child ends before it is ready */
async function unlessEnded<T extends object>(child: ChildProcess, ready: Promise<T>): Promise<T> {
  const complaint = child.stderr ? text(child.stderr) : Promise.resolve('');
  const found = await Promise.race([ready, once(child, 'close').then(() => undefined)]);
  if (found) return found;
  throw new OperatingError('EGRESS_FAILED', (await complaint).trim() || 'no socket came out of the world');
}
