/**
 * Tests that each step of a DaemonSet's rolling update respects `maxUnavailable` and `maxSurge`. The randomized history
 * tests check the final state.
 */
import type { Pod } from '@flotilla/api';
import t from 'tap';
import { planNext } from '../../dist/daemon-set/plan.js';

/**
 * Returns the next step that `planNext` plans for a rolling update of the given nodes.
 * @param nodes the pods on each node, such as `old` or `new unready`. Two node names are special: `tainted` accepts no
 *   new pods, and `vacating` has a terminating pod.
 */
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

t.test(
  'a DaemonSet update leaves at most maxUnavailable nodes without an available pod, counting both old and new pods',
  async (t) => {
    const two = { maxUnavailable: 2 };
    t.same(nextStep({ a: ['old'], b: ['old'], c: ['old'] }, two), { create: [], remove: ['old on a', 'old on b'] });
    t.same(nextStep({ a: ['new unready'], b: ['old'], c: ['old'] }, two), { create: [], remove: ['old on b'] });
    t.same(nextStep({ a: ['old'], b: ['old'], c: ['old unready'] }, two), {
      create: [],
      remove: ['old unready on c', 'old on a'],
    });
  },
);

t.test(
  'with maxSurge, a DaemonSet deletes an old pod only once its replacement is available, on maxSurge nodes at a time',
  async (t) => {
    const one = { maxSurge: 1 };
    t.same(nextStep({ a: ['old'], b: ['old'] }, one), { create: ['a'], remove: [] });
    t.same(nextStep({ a: ['old', 'new unready'], b: ['old'] }, one), { create: [], remove: [] });
    t.same(nextStep({ a: ['old', 'new'], b: ['old'] }, one), { create: [], remove: ['old on a'] });
  },
);

t.test('a DaemonSet creates a pod on a node that still has a terminating pod only if maxSurge is set', async (t) => {
  t.same(nextStep({ vacating: [] }, { maxUnavailable: 1 }), { create: [], remove: [] });
  t.same(nextStep({ vacating: [] }, { maxSurge: 1 }), { create: ['vacating'], remove: [] });
});

t.test(
  'a DaemonSet update with maxSurge is not blocked by a tainted node, and creates no replacement pod on that node',
  async (t) => {
    const one = { maxSurge: 1 };
    t.same(nextStep({ tainted: ['old'], b: ['old'] }, one), { create: ['b'], remove: ['old on tainted'] });
    t.same(nextStep({ tainted: ['old'], b: ['new unready'] }, one), { create: [], remove: [] });
  },
);
