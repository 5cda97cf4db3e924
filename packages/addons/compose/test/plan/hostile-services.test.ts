/**
 * These tests check that a small StackService cannot make the Compose controller build a huge plan. This matters
 * because the controller runs in the same process as the control plane.
 */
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

/**
 * Returns the planner's input for a service at generation 2. The service's pod cannot start, because its image declares
 * VOLUME directories (`imageVolumes`) that have no volume yet.
 */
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

await t.test(
  'findSpecProblems rejects a spec with too many anonymous volumes across its replicas, or with overlong volume names or paths',
  async (t) => {
    const long = 'a'.repeat(100_000);
    const cases: readonly (readonly [StackServiceSpec, RegExp])[] = [
      [replicated(500, { mounts: anonymous(10) }), /^$/],
      [replicated(500, { mounts: anonymous(11) }), /5000 anonymous volumes/],
      [replicated(500, { mounts: [{ type: 'volume', target: `/${long}` }] }), /5000 anonymous volumes/],
      // The length of a volume's name is limited too. A later spec could make this named volume anonymous, and the
      // service's status would then repeat the name for each replica.
      [replicated(500, { mounts: [{ type: 'volume', target: '/a', source: long }] }), /253 characters/],
    ];
    for (const [spec, problem] of cases) t.match(findSpecProblems(spec).join(), problem);
  },
);

await t.test(
  "advanceRollout counts an image's VOLUME directories against the limit on anonymous volumes",
  async (t) => {
    const spec = replicated(500);
    const recorded = (reported: readonly string[]) =>
      advanceRollout(observed(spec, { acceptedGeneration: 2, currentSpec: spec }, reported)).anonymousVolumes?.length;
    t.equal(recorded(paths(2)), 1000);
    t.equal(recorded(paths(11)), undefined);
    t.equal(recorded([`/${'a'.repeat(5000)}`]), undefined);
  },
);
