/**
 * An in-process client of this member, for the lock and election services, which etcd also builds on its own client. It
 * uses no network, its reads are linearizable, and it has the permissions of the original caller.
 */
import { type Randomness, createAsyncQueue } from '@flotilla/base';
import {
  type JobCall,
  type Reading,
  checkTxn,
  completeLeaseGrant,
  minLeaseTtlSeconds,
  toRpcError,
} from '@flotilla/mvcc';
import {
  type CallContext,
  Encoded,
  Paced,
  type ResponseSink,
  clampInteger,
  etcdserverpb,
  type mvccpb,
  toId,
} from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { type Answerer, createAnswerer } from './answers.ts';
import { type ResponseHeader, createHeaderMaker, requireAnswer } from './response-header.ts';
import { messageOverheadBytes } from './watch.ts';

/** Number of unread responses at which a watch pauses. */
const pausedAnswers = 64;

export type KeyValue = mvccpb.KeyValue.$Properties;

/** A response together with the header that this member would send with it over gRPC. */
export interface Headed<T> {
  readonly header: ResponseHeader;
  readonly response: T;
}

export interface LocalClient {
  grantLease(ttlSeconds: number): Promise<bigint>;
  txn(request: etcdserverpb.TxnRequest.$Properties): Promise<Headed<etcdserverpb.TxnResponse.$Properties>>;
  delete(key: Uint8Array): Promise<ResponseHeader>;
  range(request: etcdserverpb.RangeRequest.$Properties): Promise<Headed<etcdserverpb.RangeResponse.$Properties>>;
  /**
   * Watches keys until `signal` is aborted. Yields only responses that have events or report a compaction.
   * @throws RpcError if the member stops.
   */
  watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<WatchAnswer>;
}

export type WatchRequest = etcdserverpb.WatchCreateRequest.$Properties;

export interface WatchAnswer {
  readonly header: ResponseHeader;
  /** True if the watch's start revision has been compacted. No further responses follow. */
  readonly compacted: boolean;
  readonly events: readonly mvccpb.Event.$Properties[];
}

/** Returns a LocalClient that acts with the permissions of the given call's user. */
export type LocalClientOf = (context: CallContext) => LocalClient;

export function localClient(member: Member, environment: { readonly randomness: Randomness }): LocalClientOf {
  const shared = { randomness: environment.randomness, answer: createAnswerer(member) };
  return (context) => clientOf(member, shared, context);
}

function clientOf(
  member: Member,
  { randomness, answer }: { readonly randomness: Randomness; readonly answer: Answerer },
  context: CallContext,
): LocalClient {
  const { authentication } = member;
  const header = createHeaderMaker(member);
  const { membership, maxRequestBytes, maxTxnOps, electionTicks, heartbeatMs } = member.settings;
  const minTtlSeconds = minLeaseTtlSeconds({ electionTicks, heartbeatMs });
  const read = async (reading: Reading, purpose: JobCall['purpose']): Promise<Uint8Array> => {
    // The read goes on after the call has ended, because a contender that leaves must learn what it has to delete.
    const lasting = { requestBytes: context.requestBytes, signal: new AbortController().signal };
    const response = await answer(reading, { context: lasting, purpose });
    return (response instanceof Paced ? await response.whole() : response).bytes;
  };
  return {
    async grantLease(ttlSeconds) {
      const caller = await authentication.callerOf(context);
      if (authentication.state.enabled && !caller) throw toRpcError('userNameEmpty');
      const isTaken = (id: bigint): boolean => member.machine.store.leases.get(id) !== undefined;
      const request = completeLeaseGrant({ TTL: ttlSeconds }, { minTtlSeconds, randomness, isTaken });
      requireAnswer(
        await member.proposals.submit('leaseGrant', etcdserverpb.LeaseGrantRequest.encode(request).finish()),
      );
      return toId(request.ID);
    },
    async txn(request) {
      const rejected = checkTxn(request, maxTxnOps);
      if (rejected) throw toRpcError(rejected.code);
      const caller = await authentication.callerOf(context);
      const outcome = await member.proposals.submit('txn', etcdserverpb.TxnRequest.encode(request).finish(), caller);
      const { response, revision, reading } = requireAnswer(outcome);
      if (!reading) return { header: header(revision), response };
      return { header: header(revision), response: etcdserverpb.TxnResponse.decode(await read(reading, 'write')) };
    },
    async delete(key) {
      if (key.length === 0) throw toRpcError('keyNotProvided');
      const body = etcdserverpb.DeleteRangeRequest.encode({ key }).finish();
      const caller = await authentication.callerOf(context);
      return header(requireAnswer(await member.proposals.submit('deleteRange', body, caller)).revision);
    },
    async range(request) {
      await member.reads.confirm();
      const caller = await authentication.callerOf(context);
      const { response, revision } = requireAnswer(member.machine.store.readRange(request, caller));
      return { header: header(revision), response: etcdserverpb.RangeResponse.decode(await read(response, 'read')) };
    },
    async *watch(request, signal) {
      const caller = await authentication.callerOf(context);
      const rejected = authentication.state.rejectedKeys(caller, request, 'read');
      if (rejected) throw toRpcError(rejected);
      const answers = new WatchAnswers();
      const stream = member.machine.watchHub.openStream({
        header: () => ({
          clusterId: membership.clusterId,
          memberId: membership.self.id,
          raftTerm: member.raft.term,
        }),
        maxFragmentBytes: maxRequestBytes + messageOverheadBytes,
        sink: answers,
      });
      const close = (): void => stream.close();
      signal.addEventListener('abort', close, { once: true });
      if (signal.aborted) close();
      try {
        stream.receive({ create_request: request });
        for await (const answer of answers) {
          if (answer.compacted || answer.events.length > 0) yield answer;
          if (answer.compacted) return;
        }
        if (!signal.aborted) throw toRpcError('serverStopped');
      } finally {
        signal.removeEventListener('abort', close);
        stream.close();
      }
    },
  };
}

/**
 * A queue of unread watch responses. It signals backpressure to the watch once `pausedAnswers` responses are queued.
 */
class WatchAnswers implements ResponseSink<etcdserverpb.WatchResponse.$Properties>, AsyncIterable<WatchAnswer> {
  readonly #queue = createAsyncQueue<WatchAnswer>(Infinity);
  #drained: (() => void)[] = [];

  write(response: etcdserverpb.WatchResponse.$Properties | Encoded): boolean {
    this.#queue.push(answerOf(response));
    return this.#queue.size < pausedAnswers;
  }

  drained(): Promise<void> {
    return new Promise((resolve) => this.#drained.push(resolve));
  }

  end(error?: Error): void {
    if (error) this.#queue.fail(error);
    else this.#queue.end();
    this.#release();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchAnswer, void> {
    for await (const answer of this.#queue) {
      if (this.#queue.size === 0) this.#release();
      yield answer;
    }
  }

  #release(): void {
    const waiting = this.#drained;
    this.#drained = [];
    for (const resolve of waiting) resolve();
  }
}

function answerOf(response: etcdserverpb.WatchResponse.$Properties | Encoded): WatchAnswer {
  const message = response instanceof Encoded ? etcdserverpb.WatchResponse.decode(response.bytes) : response;
  const { header, events, canceled, compact_revision } = message;
  return {
    header: header ?? {},
    compacted: canceled === true && clampInteger(compact_revision) > 0,
    events: events ?? [],
  };
}
