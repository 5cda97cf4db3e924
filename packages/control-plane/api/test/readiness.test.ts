/** Tests `assessReadiness`, which decides whether an object is ready and gives the reason if it is not. */
import { assessCustomReadiness, assessReadiness } from '@flotilla/api/readiness';
import t from 'tap';

const deployment = (status: object): Readonly<Record<string, unknown>> => ({
  kind: 'Deployment',
  metadata: { generation: 2 },
  spec: { replicas: 3 },
  status: { observedGeneration: 2, ...status },
});
const done = { updatedReplicas: 3, availableReplicas: 3, replicas: 3 };

void t.test(
  'assessReadiness reports a Deployment as ready only when all replicas are updated and available and no old ones remain',
  (t) => {
    t.strictSame(assessReadiness(deployment(done)), { state: 'ready' });
    const waits = (status: object, why: RegExp): void =>
      void t.match(assessReadiness(deployment(status)), { state: 'waiting', why });
    waits({ ...done, observedGeneration: 1 }, /has not seen the last change/);
    waits({ ...done, updatedReplicas: 1 }, /1 of 3 replicas are updated/);
    waits({ ...done, availableReplicas: 2 }, /2 of 3 replicas are available/);
    waits({ ...done, replicas: 4 }, /1 old replicas have not ended/);
    const conditions = [{ type: 'Progressing', status: 'False', message: 'took too long' }];
    t.strictSame(assessReadiness(deployment({ conditions })), { state: 'failed', why: 'took too long' });
    t.end();
  },
);

void t.test(
  'assessReadiness reports why a pod is waiting, and treats a Succeeded pod as ready and a Failed pod as failed',
  (t) => {
    const state = { waiting: { reason: 'ImagePullBackOff', message: 'no such image' } };
    const status = { phase: 'Pending', containerStatuses: [{ name: 'main', state }] };
    const why = 'its container main does not run: ImagePullBackOff: no such image';
    t.strictSame(assessReadiness({ kind: 'Pod', status }), { state: 'waiting', why });
    t.strictSame(assessReadiness({ kind: 'Pod', status: { phase: 'Succeeded' } }), { state: 'ready' });
    t.match(assessReadiness({ kind: 'Pod', status: { phase: 'Failed' } }), { state: 'failed' });
    t.end();
  },
);

void t.test(
  'assessReadiness uses the Ready condition of a custom resource, and reports a ConfigMap, which has no conditions, as ready',
  (t) => {
    const conditions = [{ type: 'Ready', status: 'False', reason: 'Starting' }];
    t.strictSame(assessReadiness({ kind: 'Boat', status: { conditions } }), {
      state: 'waiting',
      why: 'it is not Ready: Starting',
    });
    t.strictSame(assessReadiness({ kind: 'ConfigMap' }), { state: 'ready' });
    t.end();
  },
);

t.test('a custom resource is ready only with a true condition that is not from an older generation', (t) => {
  const ready = { type: 'Ready', status: 'True' };
  for (const [status, state] of [
    [{}, 'waiting'],
    [{ phase: 'Pending' }, 'waiting'],
    [{ conditions: [{ ...ready, status: 'False' }] }, 'waiting'],
    [{ conditions: [{ ...ready, observedGeneration: 1 }] }, 'waiting'],
    [{ conditions: [ready], observedGeneration: 1 }, 'waiting'],
    [{ conditions: [{ ...ready, observedGeneration: 2 }] }, 'ready'],
    [{ conditions: [{ ...ready, type: 'Available' }] }, 'ready'],
  ] as const)
    t.equal(assessCustomReadiness({ metadata: { generation: 2 }, status }).state, state, JSON.stringify(status));
  t.end();
});
