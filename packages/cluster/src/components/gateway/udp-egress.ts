/**
 * Forwards the outgoing UDP of pods. Each flow (a sender and a target) has a connected socket of the machine, so that
 * the target alone can answer. A flow ends after two minutes of silence, or when a new flow needs its place.
 */
import { type Socket, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type Clock, type EndStep, type Logger, type Timer, ipFamilyOf, messageOf } from '@flotilla/base';
import type { EgressDatagram, TransparentDatagrams } from '@flotilla/runtime';

/** The shortest idle timeout that RFC 4787 allows a NAT. */
const idleMs = 120_000;
/** Beyond this limit, the flow that has been idle longest is closed. */
const flowsMax = 1000;
/** Datagrams of one flow that the kernel has not taken yet; more are dropped. */
const waitingMax = 256;

interface Flow {
  readonly socket: Socket;
  /** False when the machine has no route to the target. */
  readonly connected: Promise<boolean>;
  idle?: Timer;
}

export interface EgressContext {
  readonly clock: Clock;
  readonly logger: Logger;
}

export function forwardDatagrams(inside: TransparentDatagrams, { clock, logger }: EgressContext): EndStep {
  /** In the order of their last datagrams. */
  const flows = new Map<string, Flow>();

  const end = (key: string): void => {
    flows.get(key)?.idle?.cancel();
    flows.get(key)?.socket.close();
    flows.delete(key);
  };
  const touch = (key: string, flow: Flow): void => {
    flow.idle?.cancel();
    flow.idle = clock.after(idleMs, () => end(key), { unref: true });
    flows.delete(key);
    flows.set(key, flow);
  };
  const open = ({ flow: key, target }: EgressDatagram): Flow => {
    const [oldest] = flows.keys();
    if (oldest !== undefined && flows.size >= flowsMax) end(oldest);
    const socket = createSocket(ipFamilyOf(target.host) === 'IPv4' ? 'udp4' : 'udp6');
    const connected = once(socket, 'connect').then(
      () => true,
      () => false,
    );
    const flow = { socket, connected };
    socket.on('message', (payload) => {
      touch(key, flow);
      inside.answer(key, payload);
    });
    socket.on('error', (error) => {
      logger.debug('egress datagram was rejected', { reason: messageOf(error) });
      if (flows.get(key) === flow) end(key);
    });
    socket.connect(target.port, target.host);
    return flow;
  };
  const forward = async (datagram: EgressDatagram): Promise<void> => {
    // A raw socket can send to port 0. Node throws when it is told to connect there.
    if (datagram.target.port === 0) return;
    const flow = flows.get(datagram.flow) ?? open(datagram);
    touch(datagram.flow, flow);
    if (!(await flow.connected) || flows.get(datagram.flow) !== flow) return;
    if (flow.socket.getSendQueueCount() < waitingMax) flow.socket.send(datagram.payload);
  };

  inside.receive((datagram) => void forward(datagram));
  return async () => {
    await inside.close();
    for (const key of flows.keys()) end(key);
  };
}
