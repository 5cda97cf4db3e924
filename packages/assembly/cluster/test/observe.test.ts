/** Tests how commands observe a cluster and wait for it. */
import { once } from 'node:events';
import { createMemoryServer, waitForControllers } from '@flotilla/api-client';
import { apiError } from '@flotilla/api-client/test/support/objects';
import { createManualClock, sleep } from '@flotilla/base';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import type { AdminClients } from '../dist/manager/component.js';
import { followElections, observeCluster, readElections } from '../dist/observe/index.js';
import { serveHttp } from './support/bench.ts';

const { signal } = new AbortController();

void t.test('observeCluster reports the role of each store member, and the leader elections', async (t) => {
  const elections = [{ name: 'kube-scheduler', holder: 's' }];
  const { server } = await serveHttp(t, (_, response) => void response.end(JSON.stringify({ elections })));
  const leaders = new Map([
    ['leader', 1n],
    ['follower', 2n],
    ['no leader', 0n],
  ]);
  const status = (endpoint: string) =>
    Promise.resolve({ leader: leaders.get(endpoint), header: { memberId: 1n, raftTerm: 3, revision: 9 } });
  const endpoints = [...leaders.keys()];
  const admin = {
    etcd: { maintenance: { status } },
    endpoints,
    api: createMemoryServer().client(),
    access: { server },
  };
  // The reader is given because the default one has a time limit.
  const read = await readElections({ server }, signal);
  t.strictSame(
    await observeCluster(admin as unknown as AdminClients, signal, { elections: () => Promise.resolve(read) }),
    {
      members: endpoints.map((endpoint) => ({ endpoint, status: endpoint, term: 3, revision: 9 })),
      elections,
      nodes: [],
      pods: [],
      apiAnswers: true,
    },
  );
});

void t.test(
  'followElections reports events and a broken watch as changes, and watches again after a second',
  async (t) => {
    const [clock, ending, changes] = [createManualClock(), new AbortController(), [] as number[]];
    async function* watch({ key }: { key: Uint8Array }) {
      t.equal(Buffer.from(key).toString(), '/flotilla/');
      yield* [{ type: 'created' }, { type: 'progress' }, { type: 'events' }];
      throw new Error('the member is down');
    }
    const admin = { etcd: { watch }, access: { server: 'http://127.0.0.1:1' } } as unknown as AdminClients;
    const following = followElections(admin, {
      onChange: () => void changes.push(clock.monotonicMs()),
      clock,
      signal: ending.signal,
    });
    await clock.advance(1_000);
    ending.abort();
    await following.close();
    t.strictSame(changes, [0, 0, 1_000, 1_000]);
  },
);

void t.test('waitForControllers blames the API server if it fails, and waits longer if it is slow', async (t) => {
  const gaveUp = 'NOT_READY: gave up after 120 s without progress:';
  for (const [error, delayMs, expected] of [
    [apiError(403, 'Forbidden'), 0, `${gaveUp} no pod`],
    [apiError(500, 'InternalError'), 0, `${gaveUp} InternalError`],
    [new Error('refused'), 0, `${gaveUp} refused`],
    [apiError(403, 'Forbidden'), 600, 'waiting'],
  ] as const) {
    const [server, clock, askedMs] = [createMemoryServer(), createManualClock(), [] as number[]];
    server.intercept = async () => {
      askedMs.push(clock.monotonicMs());
      await sleep(clock, delayMs, signal);
      throw error;
    };
    const waiting = describeFailure(
      waitForControllers({ api: server.client(), clock, signal }, 'no pod', (over) => once(over, 'abort')),
    );
    t.equal(await Promise.race([waiting, clock.advance(130_000).then(() => 'waiting')]), expected);
    t.equal(askedMs[0], 1_000, 'work that ends within a second costs no request');
  }
});
