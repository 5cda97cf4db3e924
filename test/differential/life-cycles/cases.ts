/** The fixed life cycles. */
import type { LifeCycle } from './life-cycle.ts';

export const cases: Readonly<Record<string, LifeCycle>> = {
  'an OnFailure container exits with 0 after a failed liveness probe': {
    restartPolicy: 'OnFailure',
    actors: [{ name: 'main', liveness: 'http' }],
    actions: [{ type: 'failLiveness', container: 'main' }],
  },
  "a probe's program is missing": {
    restartPolicy: 'Never',
    actors: [{ name: 'main', liveness: 'missing' }],
    actions: [{ type: 'evict' }],
  },
  'the readiness probe of a terminating pod fails': {
    restartPolicy: 'Always',
    actors: [
      { name: 'sidecar', preStop: 'http' },
      { name: 'main', readiness: 'http', onSigterm: 'ignore' },
    ],
    actions: [{ type: 'deleteSlowly' }, { type: 'toggleReadiness', container: 'main' }, { type: 'release' }],
  },
  'the only regular container crashes while its sidecar cannot restart': {
    restartPolicy: 'OnFailure',
    actors: [{ name: 'sidecar', onSigterm: 143 }, { name: 'main' }],
    actions: [
      { type: 'changeImage', container: 'sidecar', tag: 'absent' },
      { type: 'exit', container: 'main', code: 42 },
    ],
  },
  'a pod is resized while the kubelet is down': {
    restartPolicy: 'Always',
    actors: [{ name: 'main' }],
    actions: [{ type: 'resize', container: 'main', memory: '48Mi', restartsKubelet: true }],
  },
};

/** These life cycles demonstrate the differences that test/differential/accepted.md accepts. */
export const witnesses: Readonly<Record<string, LifeCycle>> = {
  'the new image of an OnFailure container is absent': {
    restartPolicy: 'OnFailure',
    actors: [{ name: 'main' }],
    actions: [{ type: 'changeImage', container: 'main', tag: 'absent' }],
  },
  'a sidecar that has not started gets a new image': {
    restartPolicy: 'Always',
    actors: [{ name: 'sidecar', startup: 'missing' }, { name: 'main' }],
    actions: [{ type: 'changeImage', container: 'sidecar', tag: 'two' }],
  },
  'a sidecar that has not started is resized': {
    restartPolicy: 'Always',
    actors: [{ name: 'sidecar', startup: 'missing' }, { name: 'main' }],
    actions: [{ type: 'resize', container: 'sidecar', memory: '48Mi' }],
  },
  // This difference depends on a race in the real kubelet, and three pods make it likely that one shows it.
  ...Object.fromEntries(
    (['Never', 'OnFailure', 'Always'] as const).map((restartPolicy): [string, LifeCycle] => [
      `the deadline of a pod (${restartPolicy}) whose sidecar has not started passes while the kubelet is down`,
      {
        restartPolicy,
        actors: [{ name: 'sidecar', startup: 'missing' }, { name: 'main' }],
        actions: [{ type: 'passDeadline', restartsKubelet: true }],
      },
    ]),
  ),
  'an unready pod is deleted while the kubelet is down': {
    restartPolicy: 'Always',
    actors: [
      { name: 'sidecar', readiness: 'http', failing: 'readiness' },
      { name: 'main', readiness: 'http', failing: 'readiness', onSigterm: 'ignore' },
    ],
    actions: [{ type: 'deleteSlowly', restartsKubelet: true }],
  },
  'a probed container exits before its sidecar, after a deletion while the kubelet was down': {
    restartPolicy: 'OnFailure',
    actors: [
      { name: 'sidecar', onSigterm: 'ignore' },
      { name: 'main', readiness: 'tcp' },
    ],
    actions: [{ type: 'deleteSlowly', restartsKubelet: true }],
  },
  "a sidecar's new image is absent": {
    restartPolicy: 'Always',
    actors: [{ name: 'sidecar' }, { name: 'main' }],
    actions: [{ type: 'changeImage', container: 'sidecar', tag: 'absent' }],
  },
};
