/**
 * No component's work grows faster than the objects that it consumes. Each component is asked which kinds it watches, and each list and
 * map of those kinds is grown, so a new watch or a new field is covered without a change here.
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
 * Every collection grows alone. The shapes with several large collections cost much more, and are left out where they repeat others: for
 * init and ephemeral containers, and deep inside a pod template, which components copy but don't interpret.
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

for (const [[name, subject], sample] of sampledTests(ordered, 8)) {
  await t.test(`the work on a ${name} grows linearly with each of its lists and maps`, sample, async (t) => {
    const base = smallBaseObject(subject.kind, subject);
    t.same(admitObject(subject.kind, base as KubeObject).errors, [], 'the small object is valid');
    const shapes = generateShapes(subject.kind, { base }).filter((shape) => isChosen(shape, subject.kind));
    for (const shape of sampled(shapes, 32)) {
      const admit = memoizeRecent(8, (size: number) => admitObject(subject.kind, growObject(shape, size, base)));
      const validSize = [1, 2, 4, 8, 16]
        .map((divisor) => largeSize / divisor)
        .find((size) => admit(size).errors.length === 0);
      // A collection that may not have 100 items can't cost much.
      if (validSize === undefined) continue;
      const scenarioAt = (size: number): Scenario => withTwin(admit(size).object);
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
