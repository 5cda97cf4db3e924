/**
 * Implements the `etcdserverpb.KV` service. Reads are answered from local state after a ReadIndex round, and writes go
 * through the Raft log.
 */
import {
  type AnsweredType,
  type StoreError,
  checkDeleteRange,
  checkPut,
  checkRange,
  checkTxn,
  encodeAnswer,
  isPlainPoint,
  isReadOnlyTxn,
  isSerializableTxn,
  toRpcError,
  workOf,
} from '@flotilla/mvcc';
import {
  type CallContext,
  Encoded,
  type Handlers,
  type Paced,
  RpcError,
  StatusCode,
  clampInteger,
  type etcdserverpb,
  type kvService,
  pushStreamHandler,
} from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { createAnswerer } from './answers.ts';
import { type LoadShedder, shedsNothing } from './load-shedding.ts';
import { rangeStream } from './range-stream.ts';
import { requireLeader } from './require-leader.ts';
import { createHeaderEncoder, createHeaderMaker, requireAnswer } from './response-header.ts';

/**
 * The number of keys that the compares of a txn that writes may cover. They decide its effects, so every member
 * evaluates them in one step.
 */
const maxComparedKeys = 5_000_000;

export function kvHandlers(member: Member, shedder: LoadShedder = shedsNothing): Handlers<typeof kvService> {
  const header = createHeaderMaker(member);
  const { maxTxnOps } = member.settings;
  const { requests: durations } = member.metrics;
  const encodedHeader = createHeaderEncoder(member);
  const answer = createAnswerer(member);

  /** Proposes the request's raw bytes as a log entry, and returns the encoded response once the entry is applied. */
  async function write(type: AnsweredType, context: CallContext): Promise<Encoded | Paced> {
    const asking = member.authentication.callerOf(context);
    const outcome = await member.proposals.submit(type, context.requestBytes, asking && (await asking));
    const { response, revision, reading } = requireAnswer(outcome);
    if (reading) return await answer(reading, { context, purpose: 'write' });
    return new Encoded(encodeAnswer(type, response, encodedHeader(revision)));
  }

  function writeUnlessBusy(type: AnsweredType, context: CallContext): Promise<Encoded | Paced> {
    const refusal = shedder.refusal();
    return refusal ? Promise.reject(refusal) : write(type, context);
  }

  async function read(request: etcdserverpb.RangeRequest, context: CallContext): Promise<Encoded | Paced> {
    const asking = member.authentication.callerOf(context);
    const caller = asking && (await asking);
    const { store, scheduler } = member.machine;
    if (!isPlainPoint(request) || !scheduler.hasTime) {
      return await answer(requireAnswer(store.readRange(request, caller)).response, { context, purpose: 'read' });
    }
    const { response } = requireAnswer(store.encodedPoint(request, encodedHeader(store.revision), caller));
    scheduler.spend(workOf.copy(response.length));
    return response;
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
    RangeStream: pushStreamHandler((request, sink, context) => rangeStream(member, request, { sink, context })),
    // Put and DeleteRange are the hottest calls. They are not `async`, which avoids allocating a second promise besides
    // the one from `write`.
    Put(request, context) {
      requireLeader(member, context);
      reject(checkPut(request));
      return writeUnlessBusy('put', context);
    },
    DeleteRange(request, context) {
      requireLeader(member, context);
      reject(checkDeleteRange(request));
      return writeUnlessBusy('deleteRange', context);
    },
    async Txn(request, context) {
      requireLeader(member, context);
      reject(checkTxn(request, maxTxnOps));
      if (!isReadOnlyTxn(request)) {
        return await shedder.admit(request, () => {
          rejectCostlyCompares(member, request);
          return write('txn', context);
        });
      }
      if (!isSerializableTxn(request)) await member.reads.confirm();
      const beganMs = performance.now();
      const asking = member.authentication.callerOf(context);
      const caller = asking && (await asking);
      let success = false;
      try {
        const reading = requireAnswer(member.machine.store.readOnlyTxn(request, caller)).response;
        const response = await answer(reading, { context, purpose: 'read' });
        success = true;
        return response;
      } finally {
        durations.answered.add('readOnlyTxn', { success, ms: performance.now() - beganMs });
      }
    },
    async Compact({ revision, physical }, context) {
      requireLeader(member, context);
      const compacted = requireAnswer(await member.proposals.submit('compact', context.requestBytes));
      if (physical) await member.machine.state.compacted(clampInteger(revision));
      return { header: header(compacted.revision) };
    },
  };
}

function rejectCostlyCompares(member: Member, request: etcdserverpb.TxnRequest): void {
  if (member.machine.store.countComparedKeys(request, maxComparedKeys) <= maxComparedKeys) return;
  const text = `etcdserver: the compares of a txn that writes may cover ${maxComparedKeys} keys, or a tenth as many values`;
  throw new RpcError(StatusCode.INVALID_ARGUMENT, text);
}

function reject(error: StoreError | undefined): void {
  if (error) throw toRpcError(error.code);
}
