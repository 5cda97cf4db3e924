/**
 * Implements the sending side of the peer transport over gRPC, with one outgoing connection (a `PeerLink`) to each of
 * the other members. The receiving side (`peer-handlers.ts`) is registered by the code that owns the peer port.
 */
import { type Clock, type Logger, type Randomness, createTaskGroup } from '@flotilla/base';
import type { Message, NodeId } from '@flotilla/raft';
import { connectService } from '@flotilla/wire';
import { urlToAddress } from '../cluster/urls.ts';
import type { CallerTls } from '../tls/caller-tls.ts';
import { createFrameEncoder, encodeFrames } from './frame.ts';
import { type Disconnection, type PeerAddress, PeerLink } from './peer-link.ts';
import { PeerDialer } from './peer-dialer.ts';
import { type Hello, peerService } from './peer-service.ts';
import { type Peer, type PeerReceiver, type PeerTransport, introductionTimeoutMs } from './transport.ts';

/** An older heartbeat is not repeated, because this member may no longer lead. */
const heartbeatFreshMs = 200;

export interface GrpcTransportOptions {
  readonly clusterId: bigint;
  readonly self: NodeId;
  readonly runId: string;
  readonly receiver: PeerReceiver;
  /** The TLS configuration for dialing members whose peer URL is https. */
  readonly tls?: CallerTls | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly onSent: (to: NodeId, bytes: number) => void;
  readonly onDropped: (to: NodeId) => void;
  /** Called with the round-trip time of a request. */
  readonly onRoundTrip: (to: NodeId, seconds: number) => void;
  readonly onConnected: (to: NodeId) => void;
  readonly onDisconnected: (to: NodeId, how: Disconnection) => void;
}

interface GrpcTransport extends PeerTransport {
  /** Tells the link to a peer that the peer has connected to this member. */
  readonly greeted: (hello: Hello) => void;
}

export function startGrpcTransport(options: GrpcTransportOptions): GrpcTransport {
  const { receiver, clock } = options;
  const tasks = createTaskGroup();
  const links = new Map<NodeId, OpenLink>();
  const open = (peer: PeerAddress): void => {
    const link: PeerLink = new PeerLink({
      ...options,
      peer,
      onSent: (bytes) => options.onSent(peer.id, bytes),
      onConnected() {
        options.onConnected(peer.id);
        const last = links.get(peer.id)?.heartbeat;
        if (last && clock.monotonicMs() - last.atMs < heartbeatFreshMs) link.send(encodeFrames([last.message]));
      },
      onDisconnected: (how) => options.onDisconnected(peer.id, how),
    });
    const end = new AbortController();
    links.set(peer.id, { link, peer, end });
    tasks.run(`link to ${peer.id.toString(16)}`, (signal) => link.run(AbortSignal.any([signal, end.signal])));
  };
  const close = (id: NodeId): void => {
    links.get(id)?.end.abort();
    links.delete(id);
  };
  const linkTo = (to: NodeId): PeerLink => {
    const open = links.get(to);
    if (!open) throw new Error(`no member ${to.toString(16)}`);
    return open.link;
  };

  tasks.run('round trips', (signal) => {
    measureRoundTrips({
      clock,
      signal,
      connected: () => [...links].filter(([, { link }]) => link.connected).map(([id]) => id),
      ping: (to, onAnswer) => linkTo(to).ping(onAnswer),
      onRoundTrip: options.onRoundTrip,
    });
    return Promise.resolve();
  });

  return {
    setPeers(peers) {
      const wanted = new Map(peers.map((peer) => [peer.id, addressOfPeer(peer)] as const));
      for (const [id, { peer }] of links) {
        const address = wanted.get(id);
        if (address?.host !== peer.host || address.port !== peer.port || address.tls !== peer.tls) close(id);
      }
      for (const [id, address] of wanted) if (!links.has(id)) open(address);
    },
    send(messages) {
      const encode = createFrameEncoder();
      for (const [to, list] of byReceiver(messages)) {
        const open = links.get(to);
        const message = list.find(({ type }) => type === 'heartbeat');
        if (open && message) open.heartbeat = { message, atMs: clock.monotonicMs() };
        if (open?.link.connected === true && open.link.send(encode(list))) continue;
        options.onDropped(to);
        receiver.unreachable(to);
      }
    },
    sendSnapshot: (transfer, signal) => linkTo(transfer.message.to).sendSnapshot(transfer, signal),
    ask: (to, question, signal) => linkTo(to).ask(question, signal),
    async introduce(peer, introduction, signal) {
      const channel = new PeerDialer(addressOfPeer(peer), options.tls).openChannel();
      try {
        return await connectService(channel, peerService).Introduce(introduction, {
          signal,
          timeoutMs: introductionTimeoutMs,
        });
      } finally {
        channel.close();
      }
    },
    connected: (to) => links.get(to)?.link.connected ?? false,
    greeted: ({ from, runId }) => links.get(from)?.link.greeted(runId),
    close: () => tasks.close(),
  };
}

interface OpenLink {
  readonly link: PeerLink;
  readonly peer: PeerAddress;
  readonly end: AbortController;
  /**
   * The latest heartbeat for the peer. A new connection repeats it, which Raft tolerates, so that a restarted peer does
   * not wait for the next one to learn who leads.
   */
  heartbeat?: { readonly message: Message; readonly atMs: number };
}

/** Returns the address at which a peer is dialed, which comes from the first of its peer URLs. */
function addressOfPeer({ id, peerUrls }: Peer): PeerAddress {
  return { id, ...urlToAddress(peerUrls[0] ?? '') };
}

function byReceiver(messages: readonly Message[]): Map<NodeId, Message[]> {
  const lists = new Map<NodeId, Message[]>();
  for (const message of messages) {
    const list = lists.get(message.to);
    if (list) list.push(message);
    else lists.set(message.to, [message]);
  }
  return lists;
}

/** Milliseconds between round-trip pings. It is above 5 s because gRPC servers treat more frequent pings as abuse. */
const pingPeriodMs = 6_000;

interface RoundTripsOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Returns the members that are reachable now. */
  readonly connected: () => readonly NodeId[];
  readonly ping: (to: NodeId, onAnswer: () => void) => void;
  readonly onRoundTrip: (to: NodeId, seconds: number) => void;
}

/**
 * Periodically measures the round-trip time to each connected peer, until the signal is aborted. It pings on the
 * existing stream, which is nearly free; a gRPC call would cost milliseconds on both members and delay writes. An
 * unreachable peer is reported by the code in `peer-link.ts`, not here.
 */
function measureRoundTrips({ clock, signal, connected, ping, onRoundTrip }: RoundTripsOptions): void {
  const measure = (to: NodeId): void => {
    const beganMs = clock.monotonicMs();
    ping(to, () => onRoundTrip(to, (clock.monotonicMs() - beganMs) / 1000));
  };
  const timer = clock.every(pingPeriodMs, () => connected().forEach(measure), { unref: true });
  signal.addEventListener('abort', () => timer.cancel(), { once: true });
}
