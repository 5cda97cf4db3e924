/** Tests how flow control batches node lease renewals when many of them arrive in a short time. */
import { setImmediate as turn } from 'node:timers/promises';
import { createManualClock } from '@flotilla/base';
import t from 'tap';
import { createFlowControl } from '../../dist/flow-control/flow-control.js';

function startServer() {
  const clock = createManualClock();
  const { heartbeats } = createFlowControl({ seats: 600, maxWaitMs: 15_000, clock });
  let waiting = 0;
  return {
    /** Submits `count` lease renewals and returns how many of them start immediately. */
    renew(count: number): number {
      const waits = Array.from({ length: count }, () => heartbeats.gather()).filter((wait) => wait !== undefined);
      waiting += waits.length;
      for (const wait of waits) void wait.then(() => waiting--);
      return count - waits.length;
    },
    /** Advances the clock and returns how many lease renewals are still waiting. */
    async waitingAfter(ms: number): Promise<number> {
      await clock.advance(ms);
      await turn();
      return waiting;
    },
  };
}

t.test(
  'the API server handles the first few node lease renewals immediately, and batches further ones every 100 ms until the load drops',
  async (t) => {
    const server = startServer();
    t.equal(server.renew(20), 5);
    t.equal(await server.waitingAfter(99), 15);
    t.equal(await server.waitingAfter(1), 0);
    t.equal(server.renew(5), 0, 'the period after a busy one gathers from its start');
    t.equal(await server.waitingAfter(100), 0);
    t.equal(server.renew(1), 1);
  },
);

t.test(
  'the API server delays at most 1,000 node lease renewals for batching, and handles any further renewals immediately',
  async (t) => {
    const server = startServer();
    t.equal(server.renew(1005), 5);
    t.equal(server.renew(3), 3);
    t.equal(await server.waitingAfter(0), 1000);
    t.equal(await server.waitingAfter(100), 0);
    t.equal(server.renew(1001), 1, 'the next period has room again');
  },
);

t.test('two API servers in one process batch their node lease renewals independently', async (t) => {
  const [busy, quiet] = [startServer(), startServer()];
  busy.renew(20);
  t.equal(quiet.renew(5), 5);
  await quiet.waitingAfter(100);
  t.equal(await busy.waitingAfter(0), 15);
});
