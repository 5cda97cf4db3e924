/**
 * Checks what a pod can reach, from a network namespace that is attached in the same way as a pod's. The probe's
 * packets therefore pass through the Service rules and the INPUT and FORWARD chains of the machine's firewall. No
 * NetworkPolicy ever selects the namespace's address.
 */
import type { Socket as DatagramSocket } from 'node:dgram';
import { on } from 'node:events';
import {
  type Clock,
  type DialTarget,
  type NetworkAccess,
  errorCodeOf,
  errorMessageOf,
  sleep,
  unlessAborted,
} from '@flotilla/base';
import { createSocketFactory } from '@flotilla/linux';
import { answersProbe } from './peer-health.ts';

export interface ProbeTargets {
  /** TCP servers, as `host:port`. */
  readonly servers: readonly string[];
  /** The probe address of each other node: the last address of its pod CIDR, at which its kernel answers. */
  readonly peers: readonly string[];
  /** The probe addresses of nodes that are probably down. Each is tried only once. */
  readonly silentPeers: readonly string[];
}

export interface ProbeOptions extends ProbeTargets {
  /** The path of the network namespace. */
  readonly namespace: string;
  /** The cluster DNS server, and a name that it must resolve. Undefined if pods have no cluster DNS. */
  readonly dns: { readonly server: string; readonly name: string } | undefined;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

export interface ProbeFailure {
  /** The address from `ProbeTargets` that was not reached, or `dns`. */
  readonly target: string;
  readonly reason: string;
}

/** The timeout of one attempt. It is long enough for the kernel to retransmit a lost SYN once. */
const attemptMs = 1_500;
/** A target is reported as unreachable only after it has failed for at least this long and at least this many times. */
const giveUpAfter = { ms: 4_000, attempts: 3 };
const pauseMs = 250;
const noAnswer = 'no answer';

/**
 * Probes all targets from the given network namespace.
 * @returns the targets that were not reached
 * @throws OperatingError `NAMESPACE_COMMAND_FAILED` if the namespace cannot be entered; `ABORTED` if the signal is
 *   aborted
 */
export async function probePodNetwork(options: ProbeOptions): Promise<readonly ProbeFailure[]> {
  const sockets = createSocketFactory([`--net=${options.namespace}`]);
  try {
    return await unlessAborted(probeAll(sockets, options), options.signal);
  } finally {
    sockets.close();
  }
}

async function probeAll(sockets: NetworkAccess, options: ProbeOptions): Promise<readonly ProbeFailure[]> {
  const { servers, peers, silentPeers, dns, clock, signal } = options;
  // Opening this socket first also waits for the helper process to start, so that on a slow machine its startup does
  // not count against a target's timeout.
  const datagrams = await sockets.openDatagrams('udp4');
  const reachPeer = async (address: string): Promise<string | undefined> =>
    (await answersProbe(address, sockets.dial, clock)) ? undefined : noAnswer;
  const connect = async (server: DialTarget, limit: AbortSignal): Promise<undefined> =>
    void (await sockets.dial(server, { signal: limit })).destroy();
  const persist = async (attempt: () => Promise<string | undefined>): Promise<string | undefined> => {
    const endMs = clock.monotonicMs() + giveUpAfter.ms;
    for (let count = 1; ; count++) {
      const reason = await attempt();
      if (reason === undefined || (count >= giveUpAfter.attempts && clock.monotonicMs() > endMs)) return reason;
      await sleep(clock, pauseMs, signal);
      if (signal.aborted) return reason;
    }
  };
  const probes: (readonly [string, Promise<string | undefined>])[] = [
    ...servers.map(
      (server) => [server, persist(() => withinLimit(clock, (limit) => connect(parseServer(server), limit)))] as const,
    ),
    ...peers.map((peer) => [peer, persist(() => reachPeer(peer))] as const),
    ...silentPeers.map((peer) => [peer, reachPeer(peer)] as const),
  ];
  if (dns) probes.push(['dns', persist(() => withinLimit(clock, (limit) => resolve(datagrams, dns, limit)))]);
  // Errors can be ignored here: `resolve` receives those that occur during an attempt, and an error between two
  // attempts recurs in the next.
  datagrams.on('error', () => undefined);
  const reasons = await Promise.all(probes.map(([, probe]) => probe)).finally(() => datagrams.close());
  return probes.flatMap(([target], index) => (reasons[index] === undefined ? [] : { target, reason: reasons[index] }));
}

function parseServer(server: string): DialTarget {
  const colon = server.lastIndexOf(':');
  return { host: server.slice(0, colon), port: Number(server.slice(colon + 1)) };
}

/** Runs one attempt with a timeout. Returns the reason why it failed, or undefined if it succeeded. */
async function withinLimit(
  clock: Clock,
  attempt: (limit: AbortSignal) => Promise<string | undefined>,
): Promise<string | undefined> {
  const over = new AbortController();
  // The extra 1 ms timer lets the event loop first process a response that arrived while this process was stalled.
  const timer = clock.after(attemptMs, () => clock.after(1, () => over.abort()));
  try {
    return await attempt(over.signal);
  } catch (error) {
    return over.signal.aborted ? noAnswer : (errorCodeOf(error) ?? errorMessageOf(error));
  } finally {
    timer.cancel();
  }
}

/** The header of a DNS query: an ID, the "recursion desired" flag, and a question count of one (RFC 1035, 4.1.1). */
const queryHeader = Buffer.of(0xf1, 0x07, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0);
/** The end of a DNS question: the zero byte that terminates the name, the type A and the class IN. */
const queryEnd = Buffer.of(0, 0, 1, 0, 1);

/**
 * Sends a DNS query for the name. Returns undefined if the server answers with an address, and otherwise the reason for
 * the failure.
 */
async function resolve(
  socket: DatagramSocket,
  { server, name }: NonNullable<ProbeOptions['dns']>,
  signal: AbortSignal,
): Promise<string | undefined> {
  const labels = name
    .split('.')
    .flatMap((label) => (label === '' ? [] : [Buffer.of(label.length), Buffer.from(label)]));
  const messages = on(socket, 'message', { signal }) as AsyncIterable<[Buffer, { readonly address: string }]>;
  socket.send(Buffer.concat([queryHeader, ...labels, queryEnd]), 53, server);
  for await (const [answer, sender] of messages) {
    if (sender.address !== server || answer.length < queryHeader.length) continue;
    const [responseCode, answerCount] = [answer.readUInt8(3) & 0xf, answer.readUInt16BE(6)];
    return responseCode === 0 && answerCount > 0 ? undefined : `no address for ${name}, response code ${responseCode}`;
  }
  return noAnswer;
}
