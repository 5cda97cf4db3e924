/**
 * The TCP half of the built-in egress proxy. A pod's SYN is held back while the host connects to the target. If that
 * connection fails, the pod gets the same error. Otherwise the SYN is passed on to the proxy's listener, and the
 * accepted connection is joined to the host's connection.
 */
import type { Server, Socket } from 'node:net';
import { type Timer, errorCodeOf, connectionBudget, dialTcp, joinSockets, limitedWarnings } from '@flotilla/base';
import { type Endpoints, type Syn, parseSyn, synPacket, synRejection } from './packets.ts';
import type { ProviderContext } from './provider.ts';
import type { PacketRelay } from './transparent-sockets.ts';

/**
 * How long to wait for a pod to complete the TCP handshake after the proxy has stopped holding back the pod's SYN
 * packet. A pod that has given up in the meantime never completes it.
 */
const acceptTimeoutMs = 10_000;

interface Connection {
  /** Aborted when the connection has ended, which triggers all its cleanup. */
  readonly over: AbortController;
  /** Set while the connection to the target is established but the pod has not yet completed its handshake. */
  waiting?: { readonly upstream: Socket; readonly timer: Timer } | undefined;
}

export interface TcpProxy {
  readonly connect: (syn: Buffer) => void;
  readonly close: () => Promise<void>;
}

export function createTcpProxy(listener: Server, relay: PacketRelay, context: ProviderContext): TcpProxy {
  const { limits, clock, logger } = context;
  const warn = limitedWarnings(logger, clock);
  /** The connections whose handshake is not complete, keyed by source and target (`keyOf`). */
  const opening = new Map<string, Connection>();
  const byPod = new Map<string, Set<Connection>>();

  const admit = (syn: Syn): Connection => {
    const [key, pod] = [keyOf(syn), syn.source.host];
    const connection: Connection = { over: new AbortController() };
    const evict = (): void => connection.over.abort();
    const lease = connectionBudget().admit({ client: `egress ${pod}`, descriptors: 2, evict });
    const ofPod = byPod.get(pod) ?? new Set();
    byPod.set(pod, ofPod.add(connection));
    opening.set(key, connection);
    whenOver(connection, () => {
      lease.release();
      connection.waiting?.timer.cancel();
      if (opening.get(key) === connection) opening.delete(key);
      ofPod.delete(connection);
      if (ofPod.size === 0) byPod.delete(pod);
    });
    return connection;
  };

  const open = async (syn: Syn): Promise<void> => {
    const connection = admit(syn);
    const { over } = connection;
    try {
      const upstream = await dialTcp(syn.target, { signal: over.signal });
      // Allow half-open, because the target may send data and close its side before the pod's handshake is complete.
      upstream.allowHalfOpen = true;
      upstream.on('error', () => upstream.destroy());
      whenOver(connection, () => upstream.destroy());
      connection.waiting = { upstream, timer: clock.after(acceptTimeoutMs, () => over.abort(), { unref: true }) };
      relay.release(synPacket(syn));
    } catch (error) {
      if (!over.signal.aborted && errorCodeOf(error) !== 'ETIMEDOUT') relay.send(synRejection(syn, errorCodeOf(error)));
      over.abort();
    }
  };

  listener.on('connection', (client: Socket) => {
    client.on('error', () => client.destroy());
    const key = keyOf(endpointsOf(client));
    const connection = opening.get(key);
    if (!connection?.waiting) return void client.resetAndDestroy();
    const { upstream, timer } = connection.waiting;
    timer.cancel();
    opening.delete(key);
    whenOver(connection, () => client.destroy());
    for (const socket of [client, upstream]) {
      socket.once('close', () => client.closed && upstream.closed && connection.over.abort());
    }
    if (upstream.destroyed) client.resetAndDestroy();
    else joinSockets(client, upstream);
  });
  listener.on('error', (error) => warn('egress listener error', { reason: error.message }));

  return {
    connect(packet) {
      const syn = parseSyn(packet);
      if (!syn) return;
      const known = opening.get(keyOf(syn));
      if (known) return known.waiting && relay.release(synPacket(syn));
      if ((byPod.get(syn.source.host)?.size ?? 0) < limits.connections) return void open(syn);
      warn('refused a connection: the pod has too many', { pod: syn.source.host, limit: limits.connections });
      relay.send(synRejection(syn, 'ECONNREFUSED'));
    },
    close() {
      for (const ofPod of byPod.values()) for (const { over } of ofPod) over.abort();
      return new Promise((resolve) => listener.close(() => resolve()));
    },
  };
}

function whenOver({ over: { signal } }: Connection, end: () => void): void {
  if (signal.aborted) end();
  else signal.addEventListener('abort', end);
}

function endpointsOf({ remoteAddress = '', remotePort = 0, localAddress = '', localPort = 0 }: Socket): Endpoints {
  return { source: { host: remoteAddress, port: remotePort }, target: { host: localAddress, port: localPort } };
}

function keyOf({ source, target }: Endpoints): string {
  return `${source.host} ${source.port} ${target.host} ${target.port}`;
}
