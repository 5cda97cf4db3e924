/**
 * Implements the `etcdserverpb.KV` service. Reads are answered from local state after a ReadIndex round, and writes go
 * through the Raft log.
 */
import {
  type AnsweredType,
  type Caller,
  type Outcome,
  type StoreError,
  checkDeleteRange,
  checkPut,
  checkRange,
  checkTxn,
  encodeAnswer,
  isReadOnlyTxn,
  isSerializableTxn,
  toRpcError,
} from '@flotilla/mvcc';
import {
  type CallContext,
  Encoded,
  type Handlers,
  RpcError,
  StatusCode,
  clampInteger,
  type etcdserverpb,
  type kvService,
} from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { rangeStream } from './range-stream.ts';
import { requireLeader } from './require-leader.ts';
import { createHeaderEncoder, createHeaderMaker, requireAnswer } from './response-header.ts';

export function kvHandlers(member: Member): Handlers<typeof kvService> {
  const header = createHeaderMaker(member);
  const { maxTxnOps } = member.settings;
  const { requests: durations } = member.metrics;

  const encodedHeader = createHeaderEncoder(member);

  /** Proposes the request's raw bytes as a log entry, and returns the encoded response once the entry is applied. */
  async function write(type: AnsweredType, context: CallContext): Promise<Encoded> {
    const asking = member.authentication.callerOf(context);
    const outcome = await member.proposals.submit(type, context.requestBytes, asking && (await asking));
    const { response, revision } = requireAnswer(outcome);
    return new Encoded(encodeAnswer(type, response, encodedHeader(revision)));
  }

  async function read(request: etcdserverpb.RangeRequest, context: CallContext): Promise<Encoded> {
    const asking = member.authentication.callerOf(context);
    const caller = asking && (await asking);
    // A read of a single key is short, so it need not be split into time slices.
    if (request.range_end.length === 0) {
      return new Encoded(requireAnswer(member.machine.store.encodedRange(request, encodedHeader, caller)).response);
    }
    const outcome = await answerRange(member, encodedHeader, { request, context, caller });
    return new Encoded(...requireAnswer(outcome).response);
  }

  return {
    async Range(request, context) {
      requireLeader(member, context);
      reject(checkRange(request));
      const beganMs = performance.now();
      let confirmedMs: number | undefined;
      let success = false;
      try {
        if (!request.serializable) await member.reads.confirm();
        confirmedMs = performance.now();
        const response = await read(request, context);
        success = true;
        return response;
      } finally {
        const endedMs = performance.now();
        durations.answered.add('range', { success, ms: endedMs - beganMs });
        if (confirmedMs !== undefined) durations.ranges.add({ success, ms: endedMs - confirmedMs });
      }
    },
    RangeStream: (request, context) => rangeStream(member, request, context),
    // Put and DeleteRange are the hottest calls. They are not `async`, which avoids allocating a second promise besides
    // the one from `write`.
    Put(request, context) {
      requireLeader(member, context);
      reject(checkPut(request));
      return write('put', context);
    },
    DeleteRange(request, context) {
      requireLeader(member, context);
      reject(checkDeleteRange(request));
      return write('deleteRange', context);
    },
    async Txn(request, context) {
      requireLeader(member, context);
      reject(checkTxn(request, maxTxnOps));
      if (!isReadOnlyTxn(request)) return await write('txn', context);
      if (!isSerializableTxn(request)) await member.reads.confirm();
      const beganMs = performance.now();
      const asking = member.authentication.callerOf(context);
      const outcome = member.machine.store.readOnlyTxn(request, asking && (await asking));
      durations.answered.add('readOnlyTxn', { success: outcome.ok, ms: performance.now() - beganMs });
      const { response, revision } = requireAnswer(outcome);
      return { ...response, header: header(revision) };
    },
    async Compact({ revision, physical }, context) {
      requireLeader(member, context);
      const compacted = requireAnswer(await member.proposals.submit('compact', context.requestBytes));
      if (physical) await member.machine.state.compacted(clampInteger(revision));
      return { header: header(compacted.revision) };
    },
  };
}

function reject(error: StoreError | undefined): void {
  if (error) throw toRpcError(error.code);
}

interface RangeCall {
  readonly request: etcdserverpb.RangeRequest.$Properties;
  readonly context: CallContext;
  readonly caller: Caller | undefined;
}

/**
 * Answers a Range from local state in slices, so that a large one does not block the event loop. Returns the chunks of
 * the encoded response. Starts over if a snapshot is installed meanwhile.
 * @throws RpcError CANCELLED if the client has gone away.
 */
async function answerRange(
  { machine }: Member,
  headerOf: ReturnType<typeof createHeaderEncoder>,
  { request, context, caller }: RangeCall,
): Promise<Outcome<readonly Uint8Array[]>> {
  for (;;) {
    const { store } = machine;
    const slices = store.slicedRange(request, headerOf, { caller });
    let step = slices.next();
    while (step.done !== true) {
      await machine.nextSlice();
      if (context.signal.aborted) throw new RpcError(StatusCode.CANCELLED, 'context canceled');
      if (machine.store !== store) break;
      step = slices.next();
    }
    if (step.done === true) return step.value;
  }
}
