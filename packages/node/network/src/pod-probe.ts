/**
 * Checks what a pod can reach, from a network namespace that is attached in the same way as a pod's. The probe's
 * packets therefore pass through the Service rules and the INPUT and FORWARD chains of the machine's firewall. No
 * NetworkPolicy ever selects the namespace's address.
 */
import { randomUUID } from 'node:crypto';
import type { Socket as DatagramSocket } from 'node:dgram';
import { on, once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { isIPv4 } from 'node:net';
import {
  type Clock,
  type DialTarget,
  type NetworkAccess,
  type NextRound,
  errorCodeOf,
  errorMessageOf,
  isForbiddenTarget,
  ownNetwork,
  repeat,
  unlessAborted,
} from '@flotilla/base';
import { createSocketFactory } from '@flotilla/linux';
import { vxlan, wireguard } from './machine/kernel-network.ts';
import { answersProbe } from './machine/probe.ts';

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
  /** The node's name servers, and whether they have answered before. Default: no external name is resolved. */
  readonly upstream?: { readonly servers: readonly string[]; readonly hasAnswered: boolean };
  /** Whether the peers are behind Flotilla's tunnel, which is then tested with full-sized packets. Default: false. */
  readonly hasTunnel?: boolean;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

export interface ProbeFailure {
  /**
   * The address from `ProbeTargets` that was not reached, or one of:
   * - `large ADDRESS`: only small packets reach this peer
   * - `forward`: a pod reaches no peer, although the node itself reaches one through the tunnel
   * - `dns`, `external-dns`: the cluster's DNS does not resolve an internal or an external name
   * - `node-dns`: the node's name servers do not answer the node
   * - `egress`: they answer the node, but not a pod
   */
  readonly target: string;
  readonly reason: string;
}

/** The timeout of one attempt. It is long enough for the kernel to retransmit a lost SYN once. */
const attemptMs = 1_500;
/** A target is reported as unreachable only after it has failed for at least this long and at least this many times. */
const giveUpAfter = { ms: 4_000, attempts: 3 };
/** How long `status` waits for the first answer of a name server, on a machine that may be offline. */
const firstAnswerMs = 500;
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

/** Resolves to the reason why the attempt failed, or to undefined if it succeeded. */
type Attempt = () => Promise<string | undefined>;
type OpenDatagrams = (network: NetworkAccess) => Promise<DatagramSocket>;

async function probeAll(sockets: NetworkAccess, options: ProbeOptions): Promise<readonly ProbeFailure[]> {
  const { peers, hasTunnel = false, clock } = options;
  const opened: DatagramSocket[] = [];
  const open: OpenDatagrams = async (network) => {
    const socket = await network.openDatagrams('udp4');
    // An attempt receives the errors that occur while it runs, and an error between two attempts recurs in the next.
    opened.push(socket.on('error', () => undefined));
    return socket;
  };
  const probes = [
    // Opening this socket first also waits for the helper process to start, so that on a slow machine its startup does
    // not count against a target's timeout.
    open(sockets).then((datagrams) => probeCluster(sockets, datagrams, options)),
    probeUpstream(sockets, open, options),
    ...(hasTunnel ? peers : []).map((peer) => persist(`large ${peer}`, () => sendFullSized(peer, clock), options)),
  ];
  await Promise.allSettled(probes);
  for (const socket of opened) socket.close();
  return (await Promise.all(probes)).flat();
}

async function probeCluster(
  sockets: NetworkAccess,
  datagrams: DatagramSocket,
  options: ProbeOptions,
): Promise<readonly ProbeFailure[]> {
  const { servers, peers, silentPeers, dns, clock } = options;
  const reachPeer = async (address: string): Promise<string | undefined> =>
    (await answersProbe(address, sockets.dial, clock)) ? undefined : noAnswer;
  const connect = (server: string): Promise<string | undefined> =>
    withinLimit(clock, async (signal) => void (await sockets.dial(parseServer(server), { signal })).destroy());
  const probes = [
    ...servers.map((server) => persist(server, () => connect(server), options)),
    ...peers.map((peer) => persist(peer, () => reachPeer(peer), options)),
    ...silentPeers.map(async (peer) => toFailures(peer, await reachPeer(peer))),
    ...(dns ? [persist('dns', () => withinLimit(clock, (limit) => resolve(datagrams, dns, limit)), options)] : []),
  ];
  const failures = (await Promise.all(probes)).flat();
  const isCutOff = options.hasTunnel === true && peers.every((peer) => failures.some(({ target }) => target === peer));
  // The node's own packets take the same tunnel, but do not pass its FORWARD chain.
  const answers = isCutOff ? await Promise.all(peers.map((peer) => answersProbe(peer, ownNetwork.dial, clock))) : [];
  return answers.includes(true) ? [...failures, { target: 'forward', reason: noAnswer }] : failures;
}

function toFailures(target: string, reason: string | undefined): readonly ProbeFailure[] {
  return reason === undefined ? [] : [{ target, reason }];
}

async function persist(
  target: string,
  attempt: Attempt,
  { clock, signal }: ProbeOptions,
): Promise<readonly ProbeFailure[]> {
  const endMs = clock.monotonicMs() + giveUpAfter.ms;
  let count = 0;
  let reason = await attempt();
  const isOver = (): boolean =>
    reason === undefined || (++count >= giveUpAfter.attempts && clock.monotonicMs() > endMs);
  if (!isOver()) {
    const round = async (): Promise<NextRound> => {
      reason = await attempt();
      return isOver() ? 'stop' : undefined;
    };
    await repeat(round, { clock, signal, periodMs: pauseMs, initialDelayMs: pauseMs });
  }
  return toFailures(target, reason);
}

/** Resolves an external name that no cache can hold: as the node, as a pod, and as a pod that bypasses the cluster's DNS. */
async function probeUpstream(
  pod: NetworkAccess,
  open: OpenDatagrams,
  options: ProbeOptions,
): Promise<readonly ProbeFailure[]> {
  const { upstream, dns, clock } = options;
  if (!upstream || !dns) return [];
  const name = `${randomUUID()}.example.com`;
  const prepare = async (network: NetworkAccess, servers: readonly string[], limitMs?: number): Promise<Attempt> => {
    const socket = await open(network);
    const ask = async (server: string): Promise<undefined> => {
      const reason = await withinLimit(
        clock,
        (limit) => resolve(socket, { server, name, mayBeUnknown: true }, limit),
        limitMs,
      );
      if (reason !== undefined) throw new Error(reason);
    };
    return () =>
      Promise.any(servers.map(ask)).catch(() => `no usable answer from ${servers.join(', ') || 'any server'}`);
  };
  const servers = upstream.servers.filter((server) => isIPv4(server));
  const [asNode, briefly] = [await prepare(ownNetwork, servers), await prepare(ownNetwork, servers, firstAnswerMs)];
  // One attempt suffices on a machine that is probably offline, where more would only delay every report.
  const offline = upstream.hasAnswered ? undefined : await briefly();
  // After an abort, opening a socket would start the closed factory's helper process again.
  if (offline !== undefined || options.signal.aborted) return toFailures('node-dns', offline);
  const [asPod, directly] = await Promise.all([prepare(pod, [dns.server]), prepare(pod, servers)]);
  const mayPodsAsk = !servers.some((server) => isForbiddenTarget(server, { onLoopback: false }));
  const [ofNode, ofPod, ofEgress] = await Promise.all([
    persist('node-dns', asNode, options),
    persist('external-dns', asPod, options),
    mayPodsAsk ? persist('egress', directly, options) : [],
  ]);
  return [...ofPod, ...(ofNode.length > 0 ? ofNode : ofEgress)];
}

const ipAndUdpHeaderBytes = 28;
const discardPort = 9;

/**
 * Sends a small and a full-sized datagram through the tunnel to a closed port, so that the peer's kernel answers each
 * with an ICMP error. Fails only if the small one alone is answered, because a firewall may drop both errors.
 */
async function sendFullSized(peer: string, clock: Clock): Promise<string | undefined> {
  const link = existsSync(`/sys/class/net/${vxlan.name}`) ? vxlan : wireguard;
  const mtu = Number(await readFile(`/sys/class/net/${link.name}/mtu`, 'utf8'));
  const arrives = async (payloadBytes: number): Promise<boolean> => {
    const socket = await ownNetwork.openDatagrams('udp4');
    const reason = await withinLimit(clock, async (signal) => {
      socket.connect(discardPort, peer);
      await once(socket, 'connect', { signal });
      socket.send(Buffer.alloc(payloadBytes));
      return void (await once(socket, 'message', { signal }));
    });
    socket.close();
    return reason === 'ECONNREFUSED';
  };
  const [large, small] = await Promise.all([arrives(mtu - ipAndUdpHeaderBytes), arrives(1)]);
  return small && !large ? `${mtu} bytes` : undefined;
}

function parseServer(server: string): DialTarget {
  const colon = server.lastIndexOf(':');
  return { host: server.slice(0, colon), port: Number(server.slice(colon + 1)) };
}

/** Runs one attempt with a timeout. Returns the reason why it failed, or undefined if it succeeded. */
async function withinLimit(
  clock: Clock,
  attempt: (limit: AbortSignal) => Promise<string | undefined>,
  limitMs = attemptMs,
): Promise<string | undefined> {
  const over = new AbortController();
  // The extra 1 ms timer lets the event loop first process a response that arrived while this process was stalled.
  const timer = clock.after(limitMs, () => clock.after(1, () => over.abort()));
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
const nameError = 3;

/**
 * Sends a DNS query for the name. Returns undefined if the server answers with an address, and otherwise the reason for
 * the failure. With `mayBeUnknown`, the answer that the name has no address is a success too.
 */
async function resolve(
  socket: DatagramSocket,
  { server, name, mayBeUnknown = false }: NonNullable<ProbeOptions['dns']> & { readonly mayBeUnknown?: boolean },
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
    if (mayBeUnknown && (responseCode === 0 || responseCode === nameError)) return undefined;
    return responseCode === 0 && answerCount > 0 ? undefined : `no address for ${name}, response code ${responseCode}`;
  }
  return noAnswer;
}
