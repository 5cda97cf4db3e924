/**
 * Simulates a network partition inside a member, for `flotilla chaos` and `startStore`. Raft messages to and from a peer
 * that is cut off vanish, and queries and snapshots fail. The connections stay open, so that the members have to notice
 * the partition by their timeouts, as they do when a network drops packets. The introductions of a starting member
 * still pass; they carry neither votes nor entries.
 */
import type { NodeId } from '@flotilla/raft';
import { RpcError, StatusCode } from '@flotilla/wire';
import type { PeerReceiver, PeerTransport } from './transport.ts';

type StartTransport = (receiver: PeerReceiver) => PeerTransport;

/** Wraps both directions of a transport, so that one member can cut a link without the peer's help. */
export function withPartitions(start: StartTransport, isCutOff: (peer: NodeId) => boolean): StartTransport {
  const unlessCutOff = <T>(peer: NodeId, call: () => Promise<T>): Promise<T> =>
    isCutOff(peer) ? Promise.reject(new RpcError(StatusCode.UNAVAILABLE, 'the members are partitioned')) : call();
  return (receiver) => {
    const transport = start({
      ...receiver,
      receive(messages) {
        // The messages of one frame have the same sender.
        if (messages[0] && !isCutOff(messages[0].from)) receiver.receive(messages);
      },
      receiveSnapshot: (transfer) => unlessCutOff(transfer.message.from, () => receiver.receiveSnapshot(transfer)),
      answer: (from, question) => unlessCutOff(from, () => receiver.answer(from, question)),
    });
    return {
      ...transport,
      send: (messages) => transport.send(messages.filter(({ to }) => !isCutOff(to))),
      sendSnapshot: (transfer, signal) =>
        unlessCutOff(transfer.message.to, () => transport.sendSnapshot(transfer, signal)),
      ask: (to, question, signal) => unlessCutOff(to, () => transport.ask(to, question, signal)),
    };
  };
}
