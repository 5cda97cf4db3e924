/** Tests the documented limits on what clients hold in the API server, just below and just above each. */
import { EventEmitter } from 'node:events';
import { setImmediate as turn } from 'node:timers/promises';
import { createManualClock } from '@flotilla/base';
import { exceeded, kibibyte, mebibyte, refuseIf, testBoundaries } from '@flotilla/base/test/support/boundaries';
import t, { type Test } from 'tap';
import { RecentEncodings } from '../../dist/cache/recent-encodings.js';
import type { Version } from '../../dist/cache/version.js';
import { defaultQueueLimits } from '../../dist/cache/watcher.js';
import { createFlowControl } from '../../dist/flow-control/flow-control.js';
import { createPendingCalls } from '../../dist/flow-control/pending-calls.js';
import { sendWhole } from '../../dist/http/send.js';
import { ClientMemory, clientMemoryFor } from '../../dist/request/client-memory.js';
import { openFedCache } from '../support/fed-cache.ts';

const busy = /too many requests/iu;
const userNamed = (name: string) => ({ name, groups: ['system:authenticated'] });

function open() {
  const clock = createManualClock();
  const memory = new ClientMemory(clock);
  const flow = createFlowControl({ seats: 600, maxWaitMs: 15_000, clock, memory });
  const attributes = {
    type: 'resource',
    verb: 'list',
    group: '',
    resource: 'pods',
    subresource: '',
    namespace: 'a',
    name: '',
  } as const;
  const hold = async (user: string, bytes: number): Promise<void> => {
    const request = { user: userNamed(user), attributes, isMutating: false, width: 1 };
    (await flow.enter(request, new AbortController().signal)).hold(bytes);
  };
  return { clock, memory, flow, hold };
}

/** Queues events for a watcher that doesn't read, and refuses if that ends its watch. */
async function fallBehind(
  t: Test,
  { events, bytes }: { readonly events: number; readonly bytes: number },
): Promise<void> {
  const { cache, commit, prefix } = await openFedCache(t, { queue: defaultQueueLimits });
  const watcher = cache.watch({ prefix, selects: () => true, after: cache.revision });
  for (let index = 0; index < events; index++) commit({ name: `a${index}`, bytes });
  let seen = 0;
  for await (const batch of watcher) if ((seen += batch.length) === events) break;
  refuseIf(seen < events);
}

function keepsEncoding(encodings: RecentEncodings, version: Version, bytes: number): boolean {
  let isKept = true;
  encodings.join([version], 'protobuf', () => ((isKept = false), Buffer.alloc(bytes)));
  return isKept;
}

testBoundaries(t, {
  'the bytes that all clients hold': {
    limit: 320 * mebibyte,
    attempt(bytes) {
      let isDropped = false;
      open()
        .memory.openQueue(() => (isDropped = true))
        .set(bytes);
      refuseIf(isDropped);
    },
    refusal: exceeded,
  },
  'the bytes of requests and responses, which leave a fifth for streams': {
    limit: 256 * mebibyte,
    async attempt(bytes) {
      const { hold } = open();
      for (const user of ['a', 'b']) await hold(user, 100 * mebibyte);
      await hold('c', bytes - 200 * mebibyte);
    },
    refusal: busy,
  },
  'the bytes of a body that is accepted when the budget is full': {
    limit: 32 * kibibyte,
    attempt: (bytes) => (({ hold }) => hold('a', 256 * mebibyte).then(() => hold('b', bytes)))(open()),
    refusal: busy,
  },
  'the bytes that a priority level holds and may still add to when the budget is full': {
    limit: 4 * mebibyte - 1,
    async attempt(bytes) {
      const { memory, hold } = open();
      memory.addMessage(256 * mebibyte);
      await hold('a', bytes);
      await hold('b', mebibyte);
    },
    refusal: busy,
  },
  'the bytes that one user holds': {
    limit: 128 * mebibyte,
    async attempt(bytes) {
      const { hold } = open();
      await hold('system:serviceaccount:shop:a', 100 * mebibyte);
      await hold('system:serviceaccount:shop:b', bytes - 100 * mebibyte);
    },
    refusal: busy,
  },
  "one user's gRPC calls whose request has not arrived": {
    limit: 400,
    attempt(count) {
      const pending = createPendingCalls();
      for (let index = 0; index < count; index++) pending.add(userNamed('a'));
    },
    refusal: busy,
  },
  "one user's incomplete gRPC calls in one of four processes": {
    limit: 100,
    attempt(count) {
      const pending = createPendingCalls(() => 4);
      for (let index = 0; index < count; index++) pending.add(userNamed('a'));
    },
    refusal: busy,
  },
  'the bytes of protobuf that are kept for the next reader': {
    limit: 32 * mebibyte,
    margin: kibibyte,
    attempt(bytes) {
      const { clock, memory } = open();
      const [encodings, version] = [new RecentEncodings(clock, memory), {} as Version];
      keepsEncoding(encodings, version, bytes);
      refuseIf(!keepsEncoding(encodings, version, 1));
    },
    refusal: exceeded,
  },
  'the milliseconds for which protobuf is kept': {
    limit: 9_999,
    async attempt(ms) {
      const { clock, memory } = open();
      const [encodings, version] = [new RecentEncodings(clock, memory), {} as Version];
      keepsEncoding(encodings, version, 1);
      await clock.advance(ms);
      refuseIf(!keepsEncoding(encodings, version, 1));
    },
    refusal: exceeded,
  },
  'the events that a watch falls behind': {
    limit: 8_192,
    attempt: (events, t) => fallBehind(t, { events, bytes: 0 }),
    refusal: exceeded,
  },
  'the bytes that a watch falls behind': {
    limit: 32 * mebibyte,
    margin: 512 * kibibyte,
    attempt: (bytes, t) => fallBehind(t, { events: bytes / (256 * kibibyte), bytes: 256 * kibibyte }),
    refusal: exceeded,
  },
  'the milliseconds for which a response may stall': {
    limit: 59_999,
    async attempt(ms) {
      const { clock, memory } = open();
      let isDestroyed = false;
      const response = Object.assign(new EventEmitter(), {
        writeHead: () => undefined,
        write: () => false,
        destroy: () => (isDestroyed = true),
      });
      const answer = { code: 200, headers: {}, body: Buffer.alloc(4 * mebibyte) };
      void sendWhole({ method: 'GET', headers: {}, complete: true } as never, response as never, answer, {
        clock,
        memory,
      });
      while (response.listenerCount('drain') === 0) await turn();
      await clock.advance(ms);
      refuseIf(isDestroyed);
    },
    refusal: exceeded,
  },
});

t.test("one user gets a quarter of a priority level's seats, and no more", async (t) => {
  const { flow, hold } = open();
  let seated = 0;
  for (let index = 0; index < 40; index++)
    void hold('a', 0).then(
      () => seated++,
      () => undefined,
    );
  await turn();
  const level = [...flow.levels].find(({ takenBy }) => takenBy.has('a'));
  t.equal(seated, Math.floor(Number(level?.nominal) / 4));
});

t.test("a process's budget shrinks under a memory limit of less than 768 MiB, down to 32 MiB", async (t) => {
  const budgets = [Infinity, 768, 384, 64].map((limit) => clientMemoryFor(limit * mebibyte) / mebibyte);
  t.strictSame(budgets, [320, 320, 160, 32]);
});
