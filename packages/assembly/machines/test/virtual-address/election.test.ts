/** Tests the election for the virtual address's Lease, with an in-memory API server and a manual clock. */
import { leases, microTimestamp } from '@flotilla/api';
import { type ApiClient, createMemoryServer } from '@flotilla/api-client';
import { createManualClock, createTaskGroup, sleep } from '@flotilla/base';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { createElection } from '../../dist/virtual-address/election.js';
import { releaseLease } from '../../dist/virtual-address/lease.js';
import { signal } from '../support/bench.ts';

const fail = () => Promise.reject(new Error('no quorum'));

function createBench(t: Test) {
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  const server = createMemoryServer({ clock });
  const api = server.client();
  function start(nodeName: string, client = api) {
    const group = createTaskGroup();
    const candidate = {
      isHealthy: true,
      changes: [] as string[],
      view: () => election.view(),
      stop: () => group.close(),
    };
    const election: ReturnType<typeof createElection> = createElection({
      api: client,
      nodeName,
      clock,
      logger,
      isHealthy: () => candidate.isHealthy,
      rival: () => undefined,
      onChange: () => void candidate.changes.push(`${election.view()} at ${clock.monotonicMs()}`),
    });
    group.run('election', (running) => election.run(running));
    t.teardown(candidate.stop);
    return candidate;
  }
  const read = () => api.resource(leases).get({ namespace: 'kube-system', name: 'flotilla-virtual-address' });
  return { clock, logger, server, api, start, read };
}

t.test(
  'one of two racing servers gets the Lease, and the other takes over 7 s after it sees the last renewal',
  async (t) => {
    const { clock, logger, start, read } = createBench(t);
    const [a, b, acquireTime] = [start('a'), start('b'), microTimestamp(clock.wallMs())];
    await clock.advance(10_000);
    const renewTime = microTimestamp(clock.wallMs());
    t.same((await read()).spec, {
      holderIdentity: 'a',
      leaseDurationSeconds: 7,
      acquireTime,
      renewTime,
      leaseTransitions: 0,
    });
    await a.stop();
    await clock.advance(6_999);
    t.strictSame([a.view(), b.view()], ['own', 'foreign']);
    await clock.advance(1);
    t.equal(a.view(), 'unknown');
    await clock.advance(1_000);
    t.strictSame([a.changes, b.changes], [['own at 0'], ['foreign at 1000', 'own at 18000']]);
    t.hasStrict((await read()).spec, {
      holderIdentity: 'b',
      acquireTime: microTimestamp(clock.wallMs()),
      leaseTransitions: 1,
    });
    t.strictSame(logger.lines, []);
  },
);

t.test('a degraded holder keeps the Lease only until a healthy server appears', async (t) => {
  const { clock, start } = createBench(t);
  const a = start('a');
  await clock.advance(0);
  for (const isHealthy of [false, true, false]) {
    a.isHealthy = isHealthy;
    await clock.advance(1_000);
  }
  const b = start('b');
  await clock.advance(1_000);
  t.strictSame(a.changes, ['own at 0', 'revocable at 1000', 'own at 2000', 'revocable at 3000', 'foreign at 4000']);
  t.strictSame(b.changes, ['own at 3000']);
});

t.test('a degraded holder counts its Lease as revocable even if the response to its renewal is lost', async (t) => {
  const { clock, server, logger, start } = createBench(t);
  const a = start('a');
  await clock.advance(0);
  server.interceptAnswer = fail;
  await clock.advance(1_000);
  a.isHealthy = false;
  await clock.advance(2_000);
  t.strictSame(a.changes, ['own at 0', 'revocable at 2000']);
  t.strictSame(logger.lines, [
    ['warn', 'failed to read or renew the Lease of the virtual address', { reason: 'no quorum' }],
  ]);
});

t.test('after an outage of the store, the holder gets time to renew its expired Lease', async (t) => {
  const { clock, server, start } = createBench(t);
  const [a, b] = [start('a'), start('b')];
  await clock.advance(1_000);
  await a.stop();
  await clock.advance(1_000);
  server.intercept = fail;
  await clock.advance(10_000);
  server.intercept = () => undefined;
  await clock.advance(5_000);
  t.strictSame(b.changes, ['foreign at 1000', 'own at 15000']);
});

t.test('only the holder can release the Lease, and a degraded server waits before it takes a free one', async (t) => {
  const { clock, api, start, read } = createBench(t);
  await releaseLease(api, 'a', signal);
  const a = start('a');
  await clock.advance(0);
  await releaseLease(api, 'b', signal);
  t.equal((await read()).spec?.holderIdentity, 'a');
  await releaseLease(api, 'a', signal);
  a.isHealthy = false;
  await clock.advance(5_000);
  t.strictSame(a.changes, ['own at 0', 'unknown at 1000', 'revocable at 4000']);
});

t.test('a hanging request is aborted after a timeout that grows to 30 s, or when the election stops', async (t) => {
  const { clock, logger, start } = createBench(t);
  const abortedMs: number[] = [];
  async function get(_: unknown, options: { readonly signal: AbortSignal }) {
    await sleep(clock, Infinity, options.signal);
    abortedMs.push(clock.monotonicMs());
    return await fail();
  }
  const a = start('a', { resource: () => ({ get }) } as unknown as ApiClient);
  await clock.advance(60_000);
  await a.stop();
  t.strictSame(abortedMs, [2_000, 8_000, 26_000, 56_000, 60_000]);
  t.strictSame([a.view(), logger.lines.length, clock.pending], ['unknown', 1, 0]);
});
