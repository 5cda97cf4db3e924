/** Tests the limits with which Proposals and Reads protect a member from overload. */
import t from 'tap';
import { Proposals } from '@flotilla/store-server';
import { systemRandomness } from '@flotilla/base';
import { createTestClock } from '@flotilla/mvcc/test/support/test-clock';
import { mebibyte, testBoundaries } from '@flotilla/base/test/support/boundaries';
import { etcdserverpb } from '@flotilla/wire';
import { Reads } from '../../dist/driver/reads.js';
import { createLoadShedder } from '../../dist/services/load-shedding.js';

function begin({ maxRequestBytes = 1000 } = {}) {
  const state = { applyLag: 0, hasSpace: true, nowMs: 0 };
  const clock = createTestClock();
  const proposals = new Proposals({
    self: 1n,
    clock,
    randomness: systemRandomness,
    requestTimeoutMs: 7000,
    maxRequestBytes,
    schedule: () => undefined,
    applyLag: () => state.applyLag,
    quota: { hasSpaceFor: () => state.hasSpace, alarm: new Uint8Array() },
    durations: { add: () => undefined },
    timeoutReason: () => 'timeout',
  });
  const submit = (bytes = 1) => proposals.submit('put', new Uint8Array(bytes));
  return { state, clock, proposals, submit };
}

const tooMany = { status: 14, message: 'there is no connection available' };

t.test('Proposals rejects new proposals while more than 5,000 committed entries are unapplied', async (t) => {
  const { state, proposals, submit } = begin();
  state.applyLag = 5001;
  await t.rejects(submit(), tooMany);
  state.applyLag = 5000;
  const taken = submit();
  t.equal(proposals.pendingCount, 1);
  proposals.failAll('serverStopped');
  await t.rejects(taken, { status: 14, message: 'etcdserver: server stopped' });
});

t.test(
  'Proposals queues 65,536 pending proposals, and rejects the next with an error that clients retry',
  async (t) => {
    const { proposals, submit } = begin();
    const waiting: Promise<unknown>[] = [];
    for (let i = 0; i < 65_536; i++) waiting.push(submit());
    await t.rejects(submit(), tooMany);
    proposals.failAll('serverStopped');
    const outcomes = await Promise.allSettled(waiting);
    t.ok(outcomes.every(({ status }) => status === 'rejected'));
    t.equal(proposals.failedCount, 65_536);
    t.equal(proposals.pendingCount, 0, 'then there is room again');
  },
);

t.test('a proposal that was never sent to a leader times out with "context deadline exceeded"', async (t) => {
  const { proposals, clock, submit } = begin();
  const waiting = submit();
  proposals.expire(clock.monotonicMs() + 6999);
  t.equal(proposals.pendingCount, 1);
  proposals.expire(clock.monotonicMs() + 7000);
  await t.rejects(waiting, { status: 4, message: 'context deadline exceeded' });
});

t.test('Proposals rejects a request above maxRequestBytes with "request is too large"', async (t) => {
  const { proposals, submit } = begin();
  await t.rejects(submit(1001), { status: 3, message: 'etcdserver: request is too large' });
  t.equal(proposals.pendingCount, 0);
});

t.test('Proposals passes only its allowance to Raft, and keeps the other proposals queued', async (t) => {
  const { proposals, submit } = begin();
  const waiting = Array.from({ length: 6 }, () => submit(1000));
  const batchSizes: number[] = [];
  const propose = (batch: readonly Uint8Array[]) => {
    batchSizes.push(batch.length);
    return 'accepted' as const;
  };
  const raft = { term: 1, propose };
  t.equal(proposals.flush(raft, 0), 0);
  t.ok(proposals.flush(raft, 1) > 1000, 'a proposal that exceeds the allowance passes, and counts in full');
  proposals.flush(raft, 2000);
  proposals.flush(raft, Infinity);
  t.strictSame(batchSizes, [1, 2, 3]);
  proposals.failAll('serverStopped');
  await Promise.allSettled(waiting);
});

function beginReads() {
  const reads = new Reads({
    self: 1n,
    clock: { ...createTestClock(), monotonicMs: () => 0 },
    randomness: systemRandomness,
    requestTimeoutMs: 7000,
    schedule: () => undefined,
    appliedIndex: () => 0,
  });
  /** Starts a ReadIndex round, and returns its context. */
  const startRound = (): string => {
    let started = '';
    reads.flush({ readIndex: (context: string) => ((started = context), 'accepted') } as never);
    return started;
  };
  return { reads, startRound };
}

/** Makes calls that stay queued, and throws the error of the last one if it is refused. */
async function fill(count: number, call: (index: number) => Promise<unknown>): Promise<void> {
  for (let index = 0; index < count - 1; index++) call(index).catch(() => undefined);
  // Only a call that is already rejected wins this race.
  await Promise.race([call(count - 1), Promise.resolve()]);
}

const busy = /^there is no connection available$/u;

testBoundaries(t, {
  'the MiB of queued writes': {
    limit: 256,
    attempt(count) {
      const { proposals } = begin({ maxRequestBytes: mebibyte });
      const body = new Uint8Array(mebibyte);
      return fill(count, () => proposals.submit('put', body));
    },
    refusal: busy,
    // The first attempt's queue may not have been collected when the second one is full.
    maxMebibytes: 640,
  },
  'linearizable reads, whatever they wait for,': {
    limit: 65_536,
    async attempt(count) {
      const { reads, startRound } = beginReads();
      // Reads that have failed, timed out or been served take no room.
      for (const end of [() => reads.failAll('serverStopped'), () => reads.expire(7000), () => reads.applied(1)]) {
        const ended = Promise.allSettled([reads.confirm()]);
        reads.confirmedAt(startRound(), 1);
        end();
        await ended;
      }
      // The first 1,000 wait for the applied index, the next 1,000 for the leader, and the others for a round.
      await fill(count, (index) => {
        if (index === 1_000) reads.confirmedAt(startRound(), 2);
        if (index === 2_000) startRound();
        return reads.confirm();
      });
    },
    refusal: busy,
  },
});

t.test('a starved member waits longer for a proposal', async (t) => {
  const { proposals, clock, submit } = begin();
  const waiting = submit();
  proposals.expire(clock.monotonicMs() + 20_999, 3);
  t.equal(proposals.pendingCount, 1);
  proposals.expire(clock.monotonicMs() + 21_000, 3);
  await t.rejects(waiting, { status: 4 });
});

t.test('a starved member serves a read whose ReadIndex round takes more than 500 ms', async (t) => {
  const { reads, startRound } = beginReads();
  const read = reads.confirm();
  const context = startRound();
  reads.expire(1499, 3);
  reads.confirmedAt(context, 0);
  reads.failAll('serverStopped');
  await t.resolves(read);
});

function beginShedding() {
  const { proposals, clock, submit } = begin();
  const input = { backlogMs: 0 };
  const { refusal: shed, admit } = createLoadShedder(proposals, clock, () => input.backlogMs);
  const queue = (count: number): void => {
    for (let i = 0; i < count; i++) submit().catch(() => undefined);
  };
  return { proposals, clock, input, shed, admit, queue };
}

t.test('writes are refused once 1,000 proposals are pending and the oldest has waited for over 1.5 s', async (t) => {
  const { proposals, clock, shed, queue } = beginShedding();
  queue(20_000);
  clock.advance(1500);
  t.equal(shed(), undefined, 'a burst is queued');
  clock.advance(1);
  t.match(shed(), tooMany);
  proposals.failAll('serverStopped');
  queue(999);
  clock.advance(500);
  t.equal(shed(), undefined, 'a few proposals may wait for long');
  queue(1);
  t.match(shed(), tooMany, 'just after a refusal, a shorter wait is too long');
  proposals.failAll('serverStopped');
  queue(1000);
  t.equal(shed(), undefined, 'the proposals that have ended do not count');
  clock.advance(1500);
  t.equal(shed(), undefined, 'after a time without refusals, a burst is queued again');
});

t.test('the time for which requests have stayed unread counts as waiting', async (t) => {
  const { input, shed, queue } = beginShedding();
  queue(1000);
  input.backlogMs = 1501;
  t.match(shed(), tooMany);
});

t.test('during an overload, 500 writes of Lease objects and 500 fenced writes may be pending', async (t) => {
  const { input, admit, queue } = beginShedding();
  queue(1000);
  input.backlogMs = 1501;
  const { CREATE, MOD } = etcdserverpb.Compare.CompareTarget;
  const update = (key: string) => ({ key: Buffer.from(key), target: MOD, mod_revision: 3 });
  const createdAt = (revision: number) => ({ key: Buffer.from('lock'), target: CREATE, create_revision: revision });
  const pod = update('/registry/pods/default/web');
  const ends: (() => void)[] = [];
  const write = () => new Promise<void>((resolve) => ends.push(resolve));
  for (const compare of [[], [pod], [createdAt(0), pod]]) await t.rejects(admit({ compare }, write), tooMany);
  for (const compare of [
    [createdAt(7), pod],
    [createdAt(7), update('/registry/leases/kube-system/kube-scheduler')],
  ]) {
    const [first] = Array.from({ length: 500 }, () => admit({ compare }, write));
    await t.rejects(admit({ compare }, write), tooMany);
    ends.at(-500)?.();
    await first;
    void admit({ compare }, write);
  }
  t.equal(ends.length, 1002, 'a write that ends makes room for another');
});
