/**
 * No component's work grows faster than the objects that it consumes. Each component is asked which kinds it watches, and each list and
 * map of those kinds is grown, so a new watch or a new field is covered without a change here.
 */
import type { Kind, KubeObject } from '@flotilla/api';
import { sampled } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { admitObject, growObject } from '../grow-object.ts';
import { type GeneratedShape, generateShapes, largestValidSize } from '../shapes.ts';
import { type Consumer, type Scenario, findExcessWork, probeConsumer, stopConsumers, withUid } from './bench.ts';
import { capacity, compose, controllers, multicluster, scheduler } from './control-plane.ts';
import { baseOf } from './neighbors.ts';
import { dns, ingress, kubelet, proxy } from './node-agent.ts';

const consumers = [scheduler, controllers, kubelet, proxy, dns, ingress, capacity, compose, multicluster];
t.teardown(stopConsumers);

const largeSize = 1600;
/** A collection that may not have this many items can't cost much. */
const smallestLargeSize = 100;

/**
 * Returns shapes in which every collection of the kind grows: with its siblings if it can, and else alone. The collections of a pod also
 * grow one by one, because a kubelet does not start a pod that has thousands of containers or volumes.
 */
function chooseShapes(kind: Kind, base: object): readonly GeneratedShape[] {
  const all = generateShapes(kind, { base }).filter(({ layout }) => layout !== 'together');
  if (kind.kind === 'Pod') return all;
  const families = all.filter(({ layout }) => layout === 'siblings');
  const covered = new Set(families.flatMap(({ parts }) => parts.map(({ path }) => path)));
  return [...families, ...all.filter(({ layout, collection }) => layout === 'alone' && !covered.has(collection.path))];
}

interface Subject {
  readonly kind: Kind;
  readonly takesPendingPods: boolean;
  readonly consumers: Consumer[];
}

/** Growing an object costs as much as consuming it, so all consumers of a kind get the same objects. */
const subjects = new Map<string, Subject>();

for (const consumer of consumers) {
  await t.test(`${consumer.name}: the component does its usual work on the bench`, async (t) => {
    const { works, kinds } = await probeConsumer(consumer);
    t.ok(works);
    t.ok(kinds.length > 0);
    for (const kind of kinds) {
      const takesPendingPods = kind.kind === 'Pod' && consumer.takesPendingPods === true;
      const name = `${takesPendingPods ? 'pending ' : ''}${kind.apiVersion} ${kind.kind}`;
      const subject = subjects.get(name) ?? { kind, takesPendingPods, consumers: [] };
      subjects.set(name, subject);
      subject.consumers.push(consumer);
    }
  });
}

// Tenants write namespaced kinds, so those come first.
const ordered = [...subjects].sort(([, a], [, b]) => Number(b.kind.namespaced) - Number(a.kind.namespaced));

for (const [name, subject] of sampled(ordered, 6)) {
  await t.test(`the work on a ${name} grows linearly with each of its lists and maps`, async (t) => {
    const base = baseOf(subject.kind, subject);
    t.same(admitObject(subject.kind, base as KubeObject).errors, [], 'the small object is valid');
    for (const shape of sampled(chooseShapes(subject.kind, base), 12)) {
      const validSize = largestValidSize(shape, largeSize, base);
      if (validSize < smallestLargeSize) continue;
      const scenarios = new Map<number, Scenario>();
      const scenarioAt = (size: number): Scenario => {
        const scenario =
          scenarios.get(size) ?? withTwin(admitObject(subject.kind, growObject(shape, size, base)).object);
        scenarios.set(size, scenario);
        return scenario;
      };
      const sizes = { size: Math.floor(validSize / 8), maxSize: validSize < largeSize ? validSize : 8 * largeSize };
      for (const consumer of subject.consumers) {
        t.equal(await findExcessWork(consumer, scenarioAt, sizes), undefined, `${consumer.name}: ${shape.name}`);
      }
    }
  });
}

/** A second large object shows the work on pairs of items from two objects, such as the host ports of two pods. */
function withTwin(object: KubeObject): Scenario {
  return { objects: [object, { ...object, metadata: { ...object.metadata, name: 'twin' } }].map(withUid) };
}
