/**
 * Implements the server side of the `flotilla.v1.Peer` service, through which a member receives Raft messages,
 * snapshots and queries from other members.
 */
import type { NodeId } from '@flotilla/raft';
import { type CallContext, type Handlers, RpcError, StatusCode, pushStreamHandler } from '@flotilla/wire';
import { limitStalls, systemClock } from '@flotilla/base';
import { decodeFrame, encodeValue } from './frame.ts';
import { type Hello, peerService, readHello, removedText } from './peer-service.ts';
import type { PeerReceiver } from './transport.ts';

interface PeerHandlersOptions {
  readonly clusterId: bigint;
  readonly self: NodeId;
  readonly runId: string;
  readonly receiver: PeerReceiver;
  /** Called when a peer's stream has been accepted. */
  readonly onGreeted: (hello: Hello) => void;
  /** Called with the size in bytes of each received frame. */
  readonly onReceived: (from: NodeId, bytes: number) => void;
}

const empty = new Uint8Array(0);

/**
 * Milliseconds without data after which an incoming snapshot is aborted. A member receives one snapshot at a time, so a
 * stalled sender would otherwise block the next leader's snapshot.
 */
const snapshotStallMs = 120_000;

export function peerHandlers(options: PeerHandlersOptions): Handlers<typeof peerService> {
  const { receiver, onReceived } = options;
  return {
    Exchange: pushStreamHandler(async (requests, sink, context) => {
      const hello = greet(options, context);
      const reason = receiver.admit(hello.from, hello);
      if (reason !== undefined) throw new RpcError(StatusCode.DATA_LOSS, reason);
      sink.write(encodeValue({ ...receiver.greeting(), runId: options.runId }));
      options.onGreeted(hello);
      const route = { from: hello.from, to: hello.to };
      await requests.forEach((frame) => {
        onReceived(hello.from, frame.length);
        receiver.receive(decode(frame, route));
      });
      sink.end();
    }),
    async *Snapshot(requests, context) {
      const hello = greet(options, context);
      const frames = requests[Symbol.asyncIterator]();
      const first = await frames.next();
      const [message] = first.done === true ? [] : decode(first.value, { from: hello.from, to: hello.to });
      if (message?.type !== 'snapshot') throw new RpcError(StatusCode.INVALID_ARGUMENT, 'expected a snapshot message');
      await receiver.receiveSnapshot({ message, chunks: limitStalls(frames, systemClock, snapshotStallMs) });
      yield empty;
    },
    /**
     * Answers a peer query. Unlike the streams, this accepts removed members, so that they can ask whether they were
     * removed.
     */
    Ask(question, context) {
      return receiver.answer(identify(options, context).from, question);
    },
    Introduce(introduction) {
      try {
        return receiver.introduce(introduction);
      } catch (error) {
        throw new RpcError(StatusCode.INVALID_ARGUMENT, 'malformed introduction', { cause: error });
      }
    },
    Members() {
      const list = receiver.members().map((member) => ({ ...member, id: member.id.toString(16) }));
      const [from, clusterId] = [options.self, options.clusterId].map((id) => id.toString(16));
      return encodeValue({ from, clusterId, members: list, isChanging: receiver.isChanging() });
    },
  };
}

function greet(options: PeerHandlersOptions, context: CallContext): Hello {
  const hello = identify(options, context);
  if (options.receiver.standing({ id: hello.from, peerUrls: hello.peerUrls }) === 'removed') {
    throw new RpcError(StatusCode.PERMISSION_DENIED, removedText(hello.from));
  }
  return hello;
}

function identify({ clusterId, self, receiver }: PeerHandlersOptions, context: CallContext): Hello {
  const hello = readHello(context);
  if (typeof hello === 'string') throw new RpcError(StatusCode.FAILED_PRECONDITION, hello);
  const reasons: string[] = [];
  if (hello.clusterId !== clusterId) {
    reasons.push(
      `cluster ID mismatch: this member is in cluster ${clusterId.toString(16)}, the peer in ${hello.clusterId.toString(16)}`,
    );
  } else if (hello.to !== self || hello.from === self) {
    reasons.push(
      `member ${hello.from.toString(16)} expects member ${hello.to.toString(16)} here, this is ${self.toString(16)}`,
    );
  }
  const refusal = receiver.refusal({ ...hello, id: hello.from });
  if (refusal !== undefined) reasons.push(refusal);
  if (reasons.length > 0) throw new RpcError(StatusCode.FAILED_PRECONDITION, reasons.join('; '));
  return hello;
}

function decode(
  frame: Uint8Array,
  route: { readonly from: NodeId; readonly to: NodeId },
): ReturnType<typeof decodeFrame> {
  try {
    return decodeFrame(frame, route);
  } catch (error) {
    throw new RpcError(StatusCode.INVALID_ARGUMENT, 'malformed frame', { cause: error });
  }
}
