/**
 * Opens the built-in egress proxy's sockets in the gateway's network namespace. A Perl helper opens them, because
 * Node.js supports neither transparent (IP_TRANSPARENT) nor raw sockets. They are bound to loopback, so traffic reaches
 * them only through the rules in `tproxy-rules.sh`.
 */
import { once } from 'node:events';
import { Server } from 'node:net';
import { createInterface } from 'node:readline';
import { assert } from '@flotilla/base';
import { type StdioOptions, findNodeProgram } from '@flotilla/base/child-process';
import { perlProgram } from '@flotilla/linux';
import { type ProviderChild, startChild } from './child.ts';
import type { Endpoints } from './packets.ts';
import type { ProviderContext, RunningProvider } from './provider.ts';

export interface Datagram extends Endpoints {
  /** The key of the UDP flow. It is the same for all datagrams with the same source and target. */
  readonly flow: string;
  readonly payload: Buffer;
}

/**
 * Relays UDP datagrams and raw IP packets between this process and the pods, through a Perl helper. Outgoing packets
 * are dropped while the send buffer is full.
 */
export interface PacketRelay extends RunningProvider {
  readonly udpPort: number;
  /**
   * Sets the handlers for incoming datagrams and SYNs. Call it only once. Packets that arrive before the call are
   * dropped.
   */
  receive(receivers: { readonly datagram: (one: Datagram) => void; readonly syn: (packet: Buffer) => void }): void;
  /** Sends a UDP reply to the source of a flow, with the flow's target as the sender address. */
  answer(flow: string, payload: Buffer): void;
  /** Sends an IP packet to a pod. */
  send(packet: Buffer): void;
  /** Passes a SYN that was held back on to the proxy's TCP listener. */
  release(syn: Buffer): void;
}

const waitingMaxBytes = 4 * 1024 * 1024;

const handOver = `
const server = require('net').createServer().listen({ fd: Number(process.argv[1]) }, () =>
  process.send({ port: server.address().port }, server, () => process.exit()));`;

/**
 * The system call number of `recvmsg` for each architecture. Architectures that are not listed use Linux's generic
 * system call table.
 */
const recvmsgNumbers: Readonly<Record<string, number>> = { x64: 47, ia32: 372, arm: 297, ppc64: 342, s390x: 372 };
const genericRecvmsgNumber = 212;

/**
 * Opens a transparent TCP listener in the egress gateway's network namespace. The local address of each accepted
 * connection is its original destination.
 */
export async function openTransparentListener(
  context: ProviderContext,
): Promise<{ readonly server: Server; readonly port: number }> {
  const perl = startPerl(context, ['tcp', findNodeProgram(), '-e', handOver], ['ignore', 'ignore', 'pipe', 'ipc']);
  const handed = once(perl.child, 'message') as Promise<[{ readonly port: number }, unknown]>;
  const [{ port }, server] = await perl.unlessEnded(handed);
  if (server instanceof Server) return { server, port };
  throw new Error('failed to open the egress listener');
}

export async function openPacketRelay(context: ProviderContext, logGroup: string): Promise<PacketRelay> {
  const recvmsg = recvmsgNumbers[process.arch] ?? genericRecvmsgNumber;
  const perl = startPerl(context, ['packets', String(recvmsg), logGroup], 'pipe');
  const { stdin, stdout } = perl.child;
  assert(stdin !== null && stdout !== null, 'stdin and stdout are pipes');
  // A write error needs no reporting here, because `ended` reports that the Perl helper has exited.
  stdin.on('error', () => stdin.destroy());
  const lines = createInterface({ input: stdout });
  const [port] = await perl.unlessEnded(once(lines, 'line') as Promise<[string]>);
  const write = (head: string, bytes: Buffer): void => {
    if (stdin.writable && stdin.writableLength < waitingMaxBytes) stdin.write(`${head} ${bytes.toString('hex')}\n`);
  };
  return {
    udpPort: Number(port),
    ended: perl.ended,
    receive({ datagram, syn }) {
      lines.on('line', (line) => {
        const [kind, ...fields] = line.split(' ');
        if (kind === 'udp') datagram(parseDatagram(fields));
        else syn(Buffer.from(fields[0] ?? '', 'hex'));
      });
    },
    answer: (flow, payload) => write(`udp ${flow}`, payload),
    send: (packet) => write('ip 0', packet),
    release: (syn) => write('ip 1', syn),
    close() {
      lines.removeAllListeners('line');
      return perl.close();
    },
  };
}

function parseDatagram(fields: readonly string[]): Datagram {
  const [flow = '', source = '', sourcePort, target = '', targetPort, payload = ''] = fields;
  return {
    flow,
    source: { host: source, port: Number(sourcePort) },
    target: { host: target, port: Number(targetPort) },
    payload: Buffer.from(payload, 'hex'),
  };
}

function startPerl({ gateway, family }: ProviderContext, args: readonly string[], stdio: StdioOptions): ProviderChild {
  return startChild(
    [...gateway.enterUser, `--net=${gateway.network}`],
    ['perl', '-e', perlProgram('transparent-sockets'), family, ...args],
    stdio,
  );
}
