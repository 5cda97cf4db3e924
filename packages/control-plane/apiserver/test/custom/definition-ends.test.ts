/**
 * Tests the cleanup of a deleted CRD when another client writes between any two of its steps. The registry is a fake,
 * so the test controls the order of the writes.
 */
import {
  type CustomResourceDefinition,
  cleanupFinalizer,
  configMaps,
  conflict,
  kindRegistry,
  liveKinds,
  plainConversion,
  pods,
  secrets,
} from '@flotilla/api';
import { createManualClock, createTaskGroup, systemClock } from '@flotilla/base';
import { Metrics } from '@flotilla/base/metrics';
import t from 'tap';
import { type StatusOptions, keepStatuses } from '../../dist/custom/definition-status.js';
import { expireMetricsOfRemovedResources } from '../../dist/custom/metrics-expiry.js';

const name = 'widgets.example.com';
const names = { plural: 'widgets', kind: 'Widget' };
const overtaken = conflict({ group: 'example.com', resource: 'widgets' }, name);

const definitionWith = (metadata: object): CustomResourceDefinition => ({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name, ...metadata },
  spec: { group: 'example.com', scope: 'Cluster', names, versions: [{ name: 'v1', served: true, storage: true }] },
  status: { acceptedNames: names, storedVersions: ['v1'], conditions: [{ type: 'Established', status: 'True' }] },
});
const ending = { uid: 'old', deletionTimestamp: '2026-01-01T00:00:00Z', finalizers: [cleanupFinalizer] };

interface Store {
  definition: CustomResourceDefinition;
  /** The UID of the CRD's only custom resource, or undefined once that object is deleted. */
  object: string | undefined;
}

interface Patch {
  readonly metadata: { readonly resourceVersion: string; readonly finalizers?: readonly string[] };
}

/**
 * Runs the cleanup of a deleted CRD and returns the final state of the fake store. `meddle` changes the store just
 * before registry call number `step`.
 */
async function endWith(step: number, meddle: (store: Store) => void): Promise<Store> {
  const definition = definitionWith({ ...ending, resourceVersion: '1' });
  const store: Store = { definition, object: 'old' };
  let calls = 0;
  const call =
    <A extends unknown[]>(act: (...values: A) => unknown) =>
    async (...values: A): Promise<unknown> => {
      await Promise.resolve();
      if (calls++ === step) meddle(store);
      return act(...values);
    };
  const versionOf = (uid: string) => ({ bytes: Buffer.from(JSON.stringify({ metadata: { name: 'a', uid } })) });
  const registry = {
    kinds: { current: { kinds: [] } },
    get: call(() => store.definition),
    list: call(() => ({ versions: store.object === undefined ? [] : [versionOf(store.object)] })),
    watch: call(() => [[{ type: 'BOOKMARK', initialEventsEnd: true }]]),
    delete: call((_: unknown, { preconditions }: { readonly preconditions?: { readonly uid: string } }) => {
      if (preconditions && preconditions.uid !== store.object) throw overtaken;
      store.object = undefined;
    }),
    write: call(({ body }: { readonly body: string }) => {
      const { metadata } = JSON.parse(body) as Patch;
      if (metadata.resourceVersion !== store.definition.metadata.resourceVersion) throw overtaken;
      store.definition = definitionWith({ ...store.definition.metadata, ...metadata });
      return { object: store.definition };
    }),
  };
  const known = new Map([[name, { definition }]]);
  const learn = (newest: CustomResourceDefinition): unknown => known.set(name, { definition: newest });
  const tasks = createTaskGroup();
  const options = {
    registry,
    definitions: { known, learn },
    conversionOf: () => plainConversion([]),
    clock: systemClock,
    metrics: new Metrics(),
    tasks,
    context: { signal: new AbortController().signal },
  };
  keepStatuses(options as unknown as StatusOptions).look([name]);
  await tasks.close();
  if (calls <= step) meddle(store);
  return store;
}

const steps = [0, 1, 2, 3, 4, 5, 6, 7];

t.test('the cleanup of a deleted CRD does not delete the objects of a new CRD with the same name', async (t) => {
  const successor = definitionWith({ uid: 'new', resourceVersion: '9' });
  for (const step of steps) {
    const store = await endWith(step, (now) => Object.assign(now, { definition: successor, object: 'new' }));
    t.strictSame(store, { definition: successor, object: 'new' }, `made before step ${step}`);
  }
});

t.test('the cleanup of a deleted CRD completes even if the CRD is modified concurrently', async (t) => {
  for (const step of steps) {
    const { definition, object } = await endWith(step, (now) => {
      now.definition = definitionWith({ ...now.definition.metadata, resourceVersion: '2' });
    });
    t.strictSame([definition.metadata.finalizers, object], [[], undefined], `changed before step ${step}`);
  }
});

t.test(
  'the API server deletes the metric series of a resource type two minutes after it stops serving that type',
  async (t) => {
    const [clock, tasks, metrics] = [createManualClock(), createTaskGroup(), new Metrics()];
    t.teardown(() => tasks.close());
    const kinds = liveKinds(kindRegistry([pods, configMaps, secrets]));
    expireMetricsOfRemovedResources({ kinds, metrics, tasks, clock });
    const requests = metrics.counter({ name: 'requests', help: '', labels: ['verb', 'group', 'version', 'resource'] });
    metrics
      .counter({ name: 'other', help: '', labels: ['resource'] })
      .with('secrets')
      .add();
    for (const { plural } of kinds.current.kinds) requests.with('GET', '', 'v1', plural).add();
    const served = async () =>
      [...(await metrics.text()).matchAll(/^(\w+).*resource="(\w+)"/gm)].map(
        ([, metric, resource]) => `${metric} ${resource}`,
      );

    kinds.replace(kindRegistry([pods]));
    kinds.replace(kindRegistry([pods, configMaps]));
    await clock.advance(119_000);
    t.strictSame(await served(), ['requests pods', 'requests configmaps', 'requests secrets', 'other secrets']);
    await clock.advance(2_000);
    t.strictSame(await served(), ['requests pods', 'requests configmaps', 'other secrets']);
  },
);
