/** A small StackService can't make the controller, which shares a process with the control plane, build a large plan. */
import t from 'tap';
import { type Pod, missingImageVolumes } from '@flotilla/api';
import { type Mount, type StackServiceSpec, type StackServiceStatus, findSpecProblems } from '@flotilla/compose';
import type { PlanInput } from '../../dist/plan/plan.js';
import { advanceRollout } from '../../dist/plan/rollout.js';

const retention = { containerId: 'a', volumesId: 'a' };
const paths = (count: number): string[] => Array.from({ length: count }, (_, index) => `/${index}`);
const anonymous = (count: number): Mount[] => paths(count).map((target) => ({ type: 'volume', target }));
const replicated = (replicas: number, task: Partial<StackServiceSpec['task']> = {}): StackServiceSpec => ({
  replicas,
  task: { image: 'i', retention, ...task },
});

/** A service at generation 2, whose pod waits for these VOLUME directories. */
function observed(spec: StackServiceSpec, status: StackServiceStatus, imageVolumes: readonly string[]): PlanInput {
  const metadata = { namespace: 'tenant', name: 'web', uid: 'web', generation: 2 };
  const container = { name: 'web', state: { waiting: missingImageVolumes.describe(imageVolumes) } };
  return {
    service: { apiVersion: 'compose.flotilla.dev/v1alpha1', kind: 'StackService', metadata, spec, status },
    cluster: { nodes: [], hasManagers: true, hasVirtualIps: true },
    pods: [{ metadata, spec: { containers: [] }, status: { containerStatuses: [container] } } as unknown as Pod],
    workloads: [],
    services: [],
    events: [],
    sibling: () => undefined,
    isPortTaken: () => false,
    servicesIn: () => [],
    podsOf: () => [],
    nowMs: 0,
  };
}

await t.test('a spec is refused if its replicas multiply its volumes, or their names, beyond the limit', async (t) => {
  const long = 'a'.repeat(100_000);
  const cases: readonly (readonly [StackServiceSpec, RegExp])[] = [
    [replicated(500, { mounts: anonymous(10) }), /^$/],
    [replicated(500, { mounts: anonymous(11) }), /5000 anonymous volumes/],
    [replicated(500, { mounts: [{ type: 'volume', target: `/${long}` }] }), /5000 anonymous volumes/],
    // The next spec could make it the anonymous volume of each replica.
    [replicated(500, { mounts: [{ type: 'volume', target: '/a', source: long }] }), /253 characters/],
  ];
  for (const [spec, problem] of cases) t.match(findSpecProblems(spec).join(), problem);
});

await t.test("an image's VOLUME directories count against the limit", async (t) => {
  const spec = replicated(500);
  const recorded = (reported: readonly string[]) =>
    advanceRollout(observed(spec, { acceptedGeneration: 2, currentSpec: spec }, reported)).anonymousVolumes?.length;
  t.equal(recorded(paths(2)), 1000);
  t.equal(recorded(paths(11)), undefined);
  t.equal(recorded([`/${'a'.repeat(5000)}`]), undefined);
});
