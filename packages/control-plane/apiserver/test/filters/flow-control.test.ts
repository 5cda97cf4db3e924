/**
 * Tests API Priority and Fairness without a running server. The tests count which requests get a seat instead of
 * measuring time.
 */
import { setMaxListeners } from 'node:events';
import { createManualClock } from '@flotilla/base';
import * as fc from 'fast-check';
import t from 'tap';
import type { Attributes } from '../../dist/request/attributes.js';
import { type FlowControl, type FlowRequest, createFlowControl } from '../../dist/flow-control/flow-control.js';
import type { Seat } from '../../dist/flow-control/seat.js';
import { createPendingCalls } from '../../dist/flow-control/pending-calls.js';

const lists: Attributes = {
  type: 'resource',
  verb: 'list',
  group: '',
  resource: 'pods',
  subresource: '',
  namespace: 'default',
  name: '',
};
const lease = (namespace: string): Attributes => ({
  type: 'resource',
  verb: 'update',
  group: 'coordination.k8s.io',
  resource: 'leases',
  subresource: '',
  namespace,
  name: 'x',
});
const request = (name: string, groups: readonly string[], attributes: Attributes, width = 1): FlowRequest => ({
  user: { name, groups: [...groups, 'system:authenticated'] },
  attributes,
  isMutating: false,
  width,
});
const never = new AbortController().signal;
setMaxListeners(0, never);

/**
 * Submits a request to flow control without waiting for a seat. Returns an object whose `seat` or `refused` field is
 * set once the request is admitted or rejected.
 */
function enter(flow: FlowControl, asked: FlowRequest) {
  const outcome: { seat?: Seat; refused?: boolean } = {};
  const entered = flow.enter(asked, never);
  if (entered instanceof Promise) {
    entered.then(
      (seat) => (outcome.seat = seat),
      () => (outcome.refused = true),
    );
  } else outcome.seat = entered;
  return outcome;
}

const turn = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

t.test(
  'flow control admits node lease renewals and leader elections immediately while one client sends 10,000 lists',
  async (t) => {
    const clock = createManualClock();
    const flow = createFlowControl({ seats: 600, maxWaitMs: 15_000, clock });
    const heavy = Array.from({ length: 10_000 }, () => enter(flow, request('jane', [], lists, 10)));
    for (let index = 0; index < 30; index++) {
      t.ok(enter(flow, request(`system:node:n${index}`, ['system:nodes'], lease('kube-node-lease'))).seat, 'a node');
    }
    for (const name of ['system:kube-scheduler', 'system:kube-controller-manager']) {
      t.ok(enter(flow, request(name, [], lease('kube-system'))).seat, name);
    }
    // Fair queuing serves another user in the same priority level as soon as a seat is free, ahead of jane's older
    // requests.
    const light = enter(flow, request('john', [], lists));
    await turn();
    const served = heavy.filter(({ seat }) => seat);
    t.ok(served.length > 0 && served.length < 10, `${served.length} lists at a time`);
    t.ok(heavy.filter(({ refused }) => refused).length > 9_000, 'what finds its queues full is refused');
    for (const { seat } of served) seat?.leave();
    await turn();
    t.ok(light.seat);
    await clock.advance(15_000);
    t.ok(
      heavy.every(({ seat, refused }) => seat ?? refused),
      'nobody waits for ever',
    );
  },
);

t.test(
  'flow control limits the exempt priority level per user, so one user cannot block others, and always admits health checks',
  async (t) => {
    const flow = createFlowControl({ seats: 10, maxWaitMs: 15_000, clock: createManualClock() });
    const check = request('stranger', [], { type: 'path', verb: 'get', path: '/livez' });
    t.ok(Array.from({ length: 100 }, () => enter(flow, check)).every(({ seat }) => seat));
    const master = (name: string) => enter(flow, request(name, ['system:masters'], lists));
    t.ok(Array.from({ length: 10 }, () => master('one')).every(({ seat }) => seat));
    t.throws(() => master('one'), { code: 429 });
    t.ok(master('other').seat);
  },
);

t.test(
  'flow control stays within its total concurrency limit while priority levels borrow from each other, and serves every queued request',
  async () => {
    const users = [
      () => request('jane', [], lists, 3),
      () => request('john', [], lists),
      () => request('system:node:a', ['system:nodes'], lists, 2),
      () => request('system:node:a', ['system:nodes'], lease('kube-node-lease')),
      () => request('system:kube-scheduler', [], lists),
      () => request('system:serviceaccount:x:y', ['system:serviceaccounts'], lists, 10),
    ];
    const step = fc.oneof(fc.record({ who: fc.nat(users.length - 1) }), fc.record({ leaves: fc.nat(1_000) }));
    await fc.assert(
      fc.asyncProperty(fc.integer({ min: 8, max: 60 }), fc.array(step, { maxLength: 120 }), async (seats, steps) => {
        const flow = createFlowControl({ seats, maxWaitMs: 1_000_000, clock: createManualClock() });
        const all: ReturnType<typeof enter>[] = [];
        const open = (): ReturnType<typeof enter>[] => all.filter(({ seat }) => seat);
        const leave = (one: ReturnType<typeof enter>): void => {
          const { seat } = one;
          delete one.seat;
          one.refused = true;
          seat?.leave();
        };
        for (const one of steps) {
          if ('who' in one) {
            const make = users[one.who];
            if (make) all.push(enter(flow, make()));
          } else {
            const present = open();
            const chosen = present[one.leaves % Math.max(1, present.length)];
            if (chosen) leave(chosen);
          }
          await turn();
          const levels = [...flow.levels];
          const taken = levels.reduce((sum, level) => sum + level.taken, 0);
          // The bound has some slack, because each level's share is rounded up and each level may always run one request.
          if (taken > seats + 2 * levels.length + 10) throw new Error(`${taken} of ${seats} seats are taken`);
        }
        while (open().length > 0) {
          for (const one of open()) leave(one);
          await turn();
        }
        if (!all.every(({ refused }) => refused)) throw new Error('somebody still waits, and all seats are free');
        if (![...flow.levels].every(({ isIdle }) => isIdle)) throw new Error('a seat was not given back');
      }),
      { numRuns: 60 },
    );
  },
);

t.test(
  'a response for a disconnected client does not count against the memory budget of its priority level',
  async (t) => {
    const flow = createFlowControl({ seats: 600, maxWaitMs: 15_000, clock: createManualClock() });
    const abandoned = await flow.enter(request('jane', [], lists), never);
    abandoned.leave();
    abandoned.hold(256 * 1024 * 1024);
    const next = await flow.enter(request('joe', [], lists), never);
    t.doesNotThrow(() => next.hold(1));
  },
);

const account = (namespace: string, name: string): FlowRequest =>
  request(`system:serviceaccount:${namespace}:${name}`, ['system:serviceaccounts'], lists);

t.test(
  'stalled requests from many ServiceAccounts in one namespace do not block requests from other namespaces',
  async (t) => {
    const flow = createFlowControl({ seats: 600, maxWaitMs: 15_000, clock: createManualClock() });
    for (let i = 0; i < 10_000; i++) enter(flow, account('hostile', `account-${i % 200}`));
    const honest = enter(flow, account('shop', 'web'));
    await turn();
    t.ok(honest.seat);
  },
);

t.test("one user's unread responses cannot use up the response memory that other users need", async (t) => {
  const flow = createFlowControl({ seats: 600, maxWaitMs: 15_000, clock: createManualClock() });
  const hold = async (user: string, mebibytes: number) =>
    (await flow.enter(request(user, [], lists), never)).hold(mebibytes << 20);
  await hold('jane', 128);
  await t.rejects(hold('jane', 128), { message: /too many requests/i });
  await t.resolves(hold('joe', 128));
});

t.test('gRPC calls that a tenant never completes block neither the control plane nor other tenants', async (t) => {
  const pending = createPendingCalls();
  const fill = (callerOf: (index: number) => Parameters<typeof pending.add>[0]): void => {
    const addAll = (): void => {
      for (let i = 0; i < 10_000; i++) pending.add(callerOf(i));
    };
    t.throws(addAll, { message: /too many requests/i });
  };
  fill(() => request('jane', [], lists).user);
  fill(() => request('system:anonymous', [], lists).user);
  fill((i) => account('hostile', `account-${i}`).user);
  for (let round = 0; round < 5; round++) {
    fill((i) => Promise.resolve(account('hostile', `fresh-token-${i}`).user));
    await turn();
  }
  t.doesNotThrow(() => pending.add(request('system:kube-scheduler', [], lists).user));
  t.doesNotThrow(() => pending.add(account('shop', 'web').user));
  t.doesNotThrow(() => pending.add(Promise.resolve(account('kube-system', 'job-controller').user)));
});

t.test("the processes of an API server together grant no more than a user's limits", async (t) => {
  const grantedBy = async (size: number) => {
    const create = () =>
      createFlowControl({ seats: 600, maxWaitMs: 15_000, clock: createManualClock(), processes: { size: () => size } });
    const countUntilRefused = async (add: () => unknown): Promise<number> => {
      for (let count = 0; ; count++) {
        try {
          await add();
        } catch {
          return count;
        }
      }
    };
    const [seated, holding, pending] = [create(), create(), createPendingCalls(() => size)];
    const entered = Array.from({ length: 100 }, () => enter(seated, request('jane', [], lists)));
    await turn();
    const holders = [await holding.enter(request('jane', [], lists), never)];
    holders.push(await holding.enter(request('jane', [], lists), never));
    holders[0]?.hold(8 << 20);
    return [
      entered.filter(({ seat }) => seat).length,
      await countUntilRefused(() => holders[1]?.hold(8 << 20)),
      await countUntilRefused(() => pending.add(request('jane', [], lists).user)),
    ];
  };
  const [alone, shared] = [await grantedBy(1), await grantedBy(4)];
  for (const [index, limit] of alone.entries())
    t.ok(Number(shared[index]) > 0 && 4 * Number(shared[index]) <= limit, `4 × ${shared[index]} of ${limit}`);
});
