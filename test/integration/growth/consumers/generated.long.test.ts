/**
 * Checks that no component's work grows faster than the size of the objects that it consumes. The test observes which
 * kinds each component watches, and grows each list and map of those kinds. A new watch or a new field is therefore
 * covered without a change to this file.
 */
import type { Kind, KubeObject } from '@flotilla/api';
import { memoizeRecent } from '@flotilla/base';
import { sampled, sampledTests } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { admitObject, growObject } from '../grow-object.ts';
import { type GeneratedShape, generateShapes } from '../shapes.ts';
import { type Consumer, type Scenario, findExcessWork, probeConsumer, stopConsumers, withUid } from './bench.ts';
import { capacity, compose, controllers, multicluster, scheduler } from './control-plane.ts';
import { smallBaseObject } from './neighbors.ts';
import { dns, ingress, kubelet, proxy } from './node-agent.ts';

const consumers = [scheduler, controllers, kubelet, proxy, dns, ingress, capacity, compose, multicluster];
t.teardown(stopConsumers);

const largeSize = 1600;

/**
 * Returns true if a generated shape (a choice of lists and maps to enlarge) should be tested. Shapes that grow a single
 * collection always are. Shapes that grow several collections are much slower, and are skipped where they would repeat
 * others: for init and ephemeral containers, and deep inside a pod template, which components copy but do not
 * interpret.
 */
function isChosen({ layout, collection: { path } }: GeneratedShape, kind: Kind): boolean {
  if (layout === 'alone' || layout === 'together') return layout === 'alone';
  if (/(?:init|ephemeral)Container/u.test(path)) return false;
  if (kind.kind === 'Pod') return true;
  return layout === 'siblings' && !/template\.spec\.(?!\w+$|containers\[\]\.\w+$)/u.test(path);
}

interface Subject {
  readonly kind: Kind;
  readonly takesPendingPods: boolean;
  readonly consumers: Consumer[];
}

/**
 * The kinds to test, each with the components that consume it. Building a large object is as slow as consuming it, so
 * all consumers of a kind share the same objects.
 */
const subjects = new Map<string, Subject>();

for (const consumer of consumers) {
  await t.test(
    `the ${consumer.name} component works normally in the test harness that measures how its work grows with object size`,
    async (t) => {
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
    },
  );
}

// Test namespaced kinds first, because those are the ones that tenants can write.
const ordered = [...subjects].sort(([, a], [, b]) => Number(b.kind.namespaced) - Number(a.kind.namespaced));

for (const [[name, subject], sample] of sampledTests(ordered, 8)) {
  await t.test(
    `the work that each component does for a ${name} grows linearly with the size of that object's lists and maps`,
    sample,
    async (t) => {
      const base = smallBaseObject(subject.kind, subject);
      t.same(admitObject(subject.kind, base as KubeObject).errors, [], 'the small object is valid');
      const shapes = generateShapes(subject.kind, { base }).filter((shape) => isChosen(shape, subject.kind));
      for (const shape of sampled(shapes, 32)) {
        const admit = memoizeRecent(8, (size: number) => admitObject(subject.kind, growObject(shape, size, base)));
        const validSize = [1, 2, 4, 8, 16]
          .map((divisor) => largeSize / divisor)
          .find((size) => admit(size).errors.length === 0);
        // Skip a collection that validation limits to fewer than 100 items, because it cannot cause much work.
        if (validSize === undefined) continue;
        const scenarioAt = (size: number): Scenario => withTwin(admit(size).object);
        const sizes = { size: Math.floor(validSize / 8), maxSize: validSize < largeSize ? validSize : 8 * largeSize };
        for (const consumer of subject.consumers) {
          t.equal(await findExcessWork(consumer, scenarioAt, sizes), undefined, `${consumer.name}: ${shape.name}`);
        }
      }
    },
  );
}

/**
 * Returns a scenario with `object` and a copy of it. Two large objects expose work on pairs of items from different
 * objects, such as the host ports of two pods.
 */
function withTwin(object: KubeObject): Scenario {
  return { objects: [object, { ...object, metadata: { ...object.metadata, name: 'twin' } }].map(withUid) };
}
