/** Tests that one tenant's pathological object does not stop or slow down a component's work for other tenants. */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { configMaps, horizontalPodAutoscalers, ingresses, pods, replicaSets } from '@flotilla/api';
import type { MemoryServer } from '@flotilla/api-client';
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import t from 'tap';
import { processCpuMs } from '../measure.ts';
import { type Bench, type Consumer, accepted, observe } from './bench.ts';
import { controllers, scheduler } from './control-plane.ts';
import { many } from './found-cases.ts';
import {
  type Sent,
  autoscaler,
  container,
  ingress,
  labels,
  nodeName,
  pendingPod,
  runningPod,
  sent,
  template,
} from './neighbors.ts';
import * as agent from './node-agent.ts';

type Call = Parameters<MemoryServer['intercept']>[0];

/**
 * Starts a component with only the small objects from `neighbors.ts`, and then runs `act`. `intercept` is called for
 * each later API call of the component, and can fail or delay it.
 */
function run(
  consumer: Consumer,
  intercept: (call: Call) => Promise<void> | void,
  act: (bench: Bench) => Promise<void>,
): Promise<void> {
  return observe(consumer, { objects: [] }, (bench) => {
    bench.server.intercept = intercept;
    return act(bench);
  });
}

async function create(bench: Bench, objects: readonly Sent[], waitMs = 100): Promise<void> {
  for (const object of objects) bench.put(accepted(object));
  await bench.clock.advance(waitMs);
}

const refuseWritesTo =
  (name: string) =>
  ({ verb, ref }: Call): void => {
    if (ref.name === name && (verb === 'update' || verb === 'patch')) throw new Error('the object is too large');
  };

t.test(
  "the garbage collector checks an object's thousands of ownerReferences with a few reads, and keeps the object if one owner exists",
  async (t) => {
    let reads = 0;
    const count = ({ verb, ref }: Call): void =>
      void (ref.resource === 'secrets' && (verb === 'get' || verb === 'list') && reads++);
    await run(controllers, count, async (bench) => {
      const owner = (name: string) => ({ apiVersion: 'v1', kind: 'Secret', name, uid: `Secret-${name}` });
      const absent = many(2000, (i) => owner(`absent-${i}`));
      // Hold back the watch on Secrets, so that the new owner is missing from the cache and the garbage collector can
      // find it only by listing.
      bench.server.history.holdWatches('/secrets');
      await create(bench, [
        sent('v1 Secret', 'new'),
        sent('v1 ConfigMap', 'kept', { metadata: { ownerReferences: [...absent, owner('new')] } }),
        sent('v1 ConfigMap', 'lost', { metadata: { ownerReferences: absent } }),
      ]);
      const left = bench.list(configMaps).filter(({ metadata }) => metadata.ownerReferences);
      t.same(
        left.map(({ metadata }) => [metadata.name, metadata.ownerReferences]),
        [['kept', [owner('new')]]],
      );
      t.ok(reads < 50, `${reads} reads`);
    });
  },
);

t.test(
  'a HorizontalPodAutoscaler with many metrics fetches them one at a time, and does not starve other autoscalers',
  async (t) => {
    let [pending, mostPending] = [0, 0];
    let wait = (): Promise<void> => Promise.resolve();
    const delayMetrics = async ({ ref }: Call): Promise<void> => {
      if (ref.group !== 'external.metrics.k8s.io') return;
      mostPending = Math.max(mostPending, ++pending);
      await wait();
      pending--;
    };
    await run(controllers, delayMetrics, async (bench) => {
      wait = () => new Promise((resolve) => bench.clock.after(100, resolve));
      const scaled = (name: string, count: number): readonly Sent[] => {
        const own = { app: name };
        const metrics = many(count, (i) => ({
          type: 'External',
          external: { metric: { name: `m${i}` }, target: { type: 'Value', value: '1' } },
        }));
        const spec = { selector: { matchLabels: own }, template: { ...template, metadata: { labels: own } } };
        return [
          sent('apps/v1 ReplicaSet', name, { spec }),
          autoscaler(name, { scaleTargetRef: { apiVersion: 'apps/v1', kind: 'ReplicaSet', name }, metrics }),
        ];
      };
      await create(bench, many(6, (i) => scaled(`greedy-${i}`, 100)).flat());
      await create(bench, scaled('honest', 1), 500);
      const checked = bench.list(horizontalPodAutoscalers).filter(({ status }) => status?.conditions);
      t.same(
        checked.map(({ metadata }) => metadata.name),
        ['honest'],
      );
      t.equal(mostPending, 5);
      wait = () => Promise.resolve();
      await bench.clock.advance(100);
    });
  },
);

t.test(
  'a revision annotation that is not a number does not send the Deployment controller into an endless update loop',
  async (t) => {
    let writes = 0;
    const count = ({ verb, ref }: Call): void => {
      if (ref.resource === 'replicasets' && verb === 'update' && ++writes > 100) throw new Error('too many writes');
    };
    await run(controllers, count, async (bench) => {
      const spec = { replicas: 0, selector: { matchLabels: labels }, template };
      const old = { ...template, spec: { containers: [{ ...container, image: 'old' }] } };
      const metadata = { labels, annotations: { 'deployment.kubernetes.io/revision': 'none' } };
      await create(
        bench,
        [
          sent('apps/v1 ReplicaSet', 'old', { metadata, spec: { ...spec, template: old } }),
          sent('apps/v1 Deployment', 'web', { spec }),
        ],
        3000,
      );
      const newest = bench.list(replicaSets).find(({ metadata: { name } }) => name.startsWith('web-'));
      t.equal(newest?.metadata.annotations?.['deployment.kubernetes.io/revision'], '1');
      t.ok(writes < 20, `${writes} writes`);
    });
  },
);

t.test(
  'a pod that the API server refuses to update does not stop the pod garbage collector from deleting other pods',
  async (t) => {
    await run(controllers, refuseWritesTo('large'), async (bench) => {
      await create(bench, [runningPod('large', 1, { spec: { nodeName: 'gone' } })], 65_000);
      const dying = accepted(pendingPod('dying'));
      bench.put({ ...dying, metadata: { ...dying.metadata, deletionTimestamp: '2026-01-01T00:00:00Z' } });
      await bench.clock.advance(100);
      const names = bench.list(pods).map(({ metadata }) => metadata.name);
      t.same([names.includes('large'), names.includes('dying')], [true, false]);
    });
  },
);

t.test(
  'an Ingress whose status update is rejected does not prevent other Ingresses from getting their addresses',
  async (t) => {
    await run(agent.ingress, refuseWritesTo('large'), async (bench) => {
      await create(
        bench,
        ['large', 'honest'].map((name) => ingress(name, { spec: { rules: [{ host: `${name}.example.com` }] } })),
      );
      const waiting = bench.list(ingresses).filter(({ status }) => !status?.loadBalancer?.ingress?.length);
      t.same(
        waiting.map(({ metadata }) => metadata.name),
        ['large'],
      );
    });
  },
);

t.test(
  'the kubelet does not block its event loop while it writes a ConfigMap volume with thousands of files',
  async (t) => {
    await run(
      agent.kubelet,
      () => undefined,
      async (bench) => {
        const data = Object.fromEntries(many(2500, (i) => [`k${i}`, '']));
        const spec = { nodeName, volumes: [{ name: 'v', configMap: { name: 'large' } }] };
        const objects = [sent('v1 ConfigMap', 'large', { data }), pendingPod('large', { spec })].map(accepted);
        const isRunning = (): boolean =>
          bench.list(pods).some(({ metadata, status }) => metadata.name === 'large' && status?.phase === 'Running');
        const turnsMs: number[] = [];
        let lastMs = processCpuMs();
        const meter = setInterval(() => {
          turnsMs.push(processCpuMs() - lastMs);
          lastMs = processCpuMs();
        }, 1);
        for (const object of objects) bench.put(object);
        while (!isRunning()) await bench.clock.advance(10);
        clearInterval(meter);
        turnsMs.push(processCpuMs() - lastMs);
        const [longestMs, totalMs] = [Math.max(...turnsMs), turnsMs.reduce((sum, ms) => sum + ms, 0)];
        // Work of less than 100 ms may take a turn of 50 ms.
        reportMeasurement(
          t,
          'share of the longest turn in writing a large volume',
          (100 * longestMs) / Math.max(100, totalMs),
        );
      },
    );
  },
);

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

async function usedHeapBytes(): Promise<number> {
  // Yield first, because an object behind a WeakRef stays alive until the end of the current event loop turn.
  await yieldTurn();
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

for (const consumer of [scheduler, controllers]) {
  t.test(`the ${consumer.name} component frees the memory of large pods after they are deleted`, async (t) => {
    await run(
      consumer,
      () => undefined,
      async (bench) => {
        const [count, bytes] = [40, 500_000];
        const before = await usedHeapBytes();
        for (let i = 0; i < count; i++) {
          const ownerReferences = [
            { apiVersion: 'example.com/v1', kind: 'Owner', name: 'v', uid: `u${i}`, controller: true },
          ];
          const small = accepted(pendingPod(`p${i}`, { metadata: { ownerReferences }, spec: { nodeName } }));
          const pod = JSON.parse(JSON.stringify(small).replace('"none"', `"${i}${'x'.repeat(bytes)}"`)) as typeof small;
          for (const isDeleted of [false, true]) {
            bench.put(pod, { isDeleted });
            await bench.clock.advance(0);
          }
        }
        bench.server.history.compact();
        const keptBytes = (await usedHeapBytes()) - before;
        t.ok(keptBytes < (count * bytes) / 4, `${keptBytes} bytes were kept`);
      },
    );
  });
}
