/**
 * The UDP half of the built-in egress proxy. Each flow (a source and a target) gets a connected socket on the host, so
 * that only the target can reply. A flow is closed after two idle minutes, or when its pod is at the flow limit and
 * opens another flow.
 */
import { type Socket, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type BudgetLease, type Timer, errorCodeOf, connectionBudget } from '@flotilla/base';
import { datagramRejection } from './packets.ts';
import type { ProviderContext } from './provider.ts';
import type { Datagram, PacketRelay } from './transparent-sockets.ts';

/** The shortest idle timeout that RFC 4787 allows a NAT. */
const idleMs = 120_000;
/** The maximum number of datagrams queued for sending on one flow. Further datagrams are dropped. */
const waitingMax = 256;

interface Flow {
  readonly key: string;
  readonly pod: string;
  readonly socket: Socket;
  /** Resolves to true once the socket is connected, or to false if the machine has no route to the target. */
  readonly connected: Promise<boolean>;
  readonly lease: BudgetLease;
  idle?: Timer;
}

export interface UdpProxy {
  readonly forward: (datagram: Datagram) => void;
  readonly close: () => void;
}

export function createUdpProxy(relay: PacketRelay, { family, limits, clock }: ProviderContext): UdpProxy {
  /**
   * The open flows, by pod IP and then by flow key. Each pod's flows are ordered with the least recently used first.
   */
  const byPod = new Map<string, Map<string, Flow>>();
  const isOpen = (flow: Flow): boolean => byPod.get(flow.pod)?.get(flow.key) === flow;

  const end = (flow: Flow): void => {
    if (!isOpen(flow)) return;
    flow.idle?.cancel();
    flow.lease.release();
    flow.socket.close();
    byPod.get(flow.pod)?.delete(flow.key);
    if (byPod.get(flow.pod)?.size === 0) byPod.delete(flow.pod);
  };
  const touch = (flow: Flow): void => {
    flow.idle?.cancel();
    flow.idle = clock.after(idleMs, () => end(flow), { unref: true });
    const flows = byPod.get(flow.pod) ?? new Map<string, Flow>();
    flows.delete(flow.key);
    byPod.set(flow.pod, flows.set(flow.key, flow));
  };
  const open = ({ flow: key, source, target }: Datagram): Flow => {
    const pod = source.host;
    const flows = byPod.get(pod);
    const [oldest] = flows && flows.size >= limits.udpFlows ? flows.values() : [];
    if (oldest) end(oldest);
    const lease = connectionBudget().admit({ client: `egress ${pod}`, descriptors: 1, evict: () => end(flow) });
    const socket = createSocket(family === 'IPv4' ? 'udp4' : 'udp6');
    const connected = once(socket, 'connect').then(
      () => true,
      () => false,
    );
    const flow: Flow = { key, pod, socket, connected, lease };
    socket.on('message', (payload) => {
      touch(flow);
      relay.answer(key, payload);
    });
    socket.on('error', (error) => {
      relay.send(datagramRejection({ source, target }, errorCodeOf(error)));
      end(flow);
    });
    socket.connect(target.port, target.host);
    return flow;
  };
  const forward = async (datagram: Datagram): Promise<void> => {
    // Drop datagrams to port 0. A pod can send them with a raw socket, and Node.js throws on an attempt to connect to
    // that port.
    if (datagram.target.port === 0) return;
    const flow = byPod.get(datagram.source.host)?.get(datagram.flow) ?? open(datagram);
    touch(flow);
    if (!(await flow.connected) || !isOpen(flow)) return;
    if (flow.socket.getSendQueueCount() < waitingMax) flow.socket.send(datagram.payload);
  };

  return {
    forward: (datagram) => void forward(datagram),
    close() {
      for (const flows of byPod.values()) for (const flow of flows.values()) end(flow);
    },
  };
}
