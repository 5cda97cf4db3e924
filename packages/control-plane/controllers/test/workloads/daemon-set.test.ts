/** The limits of a DaemonSet's rollout. The histories check its end. */
import type { Pod } from '@flotilla/api';
import t from 'tap';
import { planNext } from '../../dist/daemon-set/plan.js';

/** @param nodes name → the pods there, such as `old` or `new unready`. The node `tainted` takes no new pods, and on `vacating` one is being deleted. */
function nextStep(nodes: Readonly<Record<string, readonly string[]>>, { maxSurge = 0, maxUnavailable = 0 }): object {
  const podOf = (nodeName: string, name: string): Pod => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name },
    spec: { nodeName, containers: [] },
  });
  const { create, remove } = planNext({
    places: Object.entries(nodes).map(([node, names]) => ({
      node,
      eligibility: { shouldRun: node !== 'tainted', mayStay: true },
      isVacating: node === 'vacating',
      pods: names.map((name) => podOf(node, name)),
    })),
    maxSurge,
    maxUnavailable,
    isRolling: true,
    isUpdated: ({ metadata }) => metadata.name.startsWith('new'),
    isAvailable: ({ metadata }) => !metadata.name.endsWith('unready'),
  });
  return { create, remove: remove.map(({ metadata, spec }) => `${metadata.name} on ${spec.nodeName}`) };
}

t.test('no more than maxUnavailable nodes are without an available pod, whether it is old or new', async (t) => {
  const two = { maxUnavailable: 2 };
  t.same(nextStep({ a: ['old'], b: ['old'], c: ['old'] }, two), { create: [], remove: ['old on a', 'old on b'] });
  t.same(nextStep({ a: ['new unready'], b: ['old'], c: ['old'] }, two), { create: [], remove: ['old on b'] });
  t.same(nextStep({ a: ['old'], b: ['old'], c: ['old unready'] }, two), {
    create: [],
    remove: ['old unready on c', 'old on a'],
  });
});

t.test('with a surge the old pod goes when the new one is available, on maxSurge nodes at a time', async (t) => {
  const one = { maxSurge: 1 };
  t.same(nextStep({ a: ['old'], b: ['old'] }, one), { create: ['a'], remove: [] });
  t.same(nextStep({ a: ['old', 'new unready'], b: ['old'] }, one), { create: [], remove: [] });
  t.same(nextStep({ a: ['old', 'new'], b: ['old'] }, one), { create: [], remove: ['old on a'] });
});

t.test('only with a surge does a new pod start beside one that is being deleted', async (t) => {
  t.same(nextStep({ vacating: [] }, { maxUnavailable: 1 }), { create: [], remove: [] });
  t.same(nextStep({ vacating: [] }, { maxSurge: 1 }), { create: ['vacating'], remove: [] });
});

t.test('a surge makes no pod for a node that takes none, and so is not held up by it', async (t) => {
  const one = { maxSurge: 1 };
  t.same(nextStep({ tainted: ['old'], b: ['old'] }, one), { create: ['b'], remove: ['old on tainted'] });
  t.same(nextStep({ tainted: ['old'], b: ['new unready'] }, one), { create: [], remove: [] });
});
