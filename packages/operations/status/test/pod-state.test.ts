/** Tests which pods count as failing, and what a running workload would lack to replace them. */
import { type Pod, configMaps } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import t from 'tap';
import type { FindWarning } from '@flotilla/api/explanations';
import { createInventory } from '../dist/inventory.js';
import { judgePod } from '../dist/pod-state.js';
import { findMissingReference } from '../dist/references.js';
import { failedPodFindings, workloadFindings } from '../dist/workload-findings.js';

const nowMs = Date.parse('2026-06-01');
const ago = (seconds: number): string => new Date(nowMs - seconds * 1000).toISOString();
const running = (seconds: number) => ({ state: { running: { startedAt: ago(seconds) } } });
const ran = (seconds: number, exitCode = 0) => ({
  terminated: { exitCode, startedAt: ago(seconds), finishedAt: ago(0) },
});
const backingOff = (lastState: object) => ({ state: { waiting: { reason: 'CrashLoopBackOff' } }, lastState });
const ownerReferences = [{ kind: 'StatefulSet', name: 'db', uid: 'db', controller: true }];

function pod(status: object, container: object = {}, { age = 900, restartPolicy = 'Always' } = {}): Pod {
  return {
    metadata: { namespace: 'default', name: 'p', creationTimestamp: ago(age), ownerReferences },
    spec: { nodeName: 'a', restartPolicy, containers: [{ name: 'c', ...container }] },
    status: { phase: 'Running', containerStatuses: [{ name: 'c', restartCount: 0, ...status }] },
  } as unknown as Pod;
}

void t.test('a pod is no problem while it does what its spec announces', async (t) => {
  const slow = { startupProbe: { periodSeconds: 10, failureThreshold: 50 } };
  const restarted = (exitCode: number) =>
    pod({ ...running(5), ready: true, restartCount: 2, lastState: ran(20, exitCode) }, {}, { age: 50 });
  const cases: readonly (readonly [string, Pod, string, string?])[] = [
    ['within its startup probe', pod(running(400), slow), 'expected', 'Startup probe failed'],
    ['beyond it', pod(running(600), slow), 'stuck'],
    ['started, but not ready', pod({ ...running(400), started: true }, slow), 'stuck'],
    ['killed by that probe before', pod({ ...running(9), lastState: ran(530, 137) }, slow), 'stuck'],
    ['starting after a reboot', pod({ ...running(9), lastState: ran(9_000, 255) }, slow), 'expected'],
    [
      'before its first readiness probe',
      pod(running(200), { readinessProbe: { initialDelaySeconds: 300 } }),
      'expected',
    ],
    ['new', pod(running(5), {}, { age: 5 }), 'expected'],
    ['not ready for a while', pod(running(70), {}, { age: 70 }), 'late'],
    ['failing its probe as long', pod(running(70), {}, { age: 70 }), 'stuck', 'Readiness probe failed'],
    ['a worker between batches', pod(backingOff(ran(100))), 'expected'],
    ['a worker that fails', pod(backingOff(ran(100, 1))), 'stuck'],
    ['a command that ends at once', pod(backingOff(ran(1))), 'stuck'],
    ['a server that exits', pod(backingOff(ran(100)), { ports: [{}] }), 'stuck'],
    ['a clean exit on a failed liveness probe', pod(backingOff(ran(100))), 'stuck', 'Liveness probe failed'],
    ['between such exits', restarted(137), 'stuck', 'Liveness probe failed'],
    ['between segmentation faults', restarted(139), 'stuck'],
    ["one of a Job's containers is done", pod({ state: ran(1) }, {}, { restartPolicy: 'Never' }), 'expected'],
  ];
  const workload = { kind: 'StatefulSet', metadata: { namespace: 'default', name: 'db' }, ready: 0, wanted: 1 };
  for (const [title, one, expected, message] of cases) {
    const findWarning: FindWarning = (_, reasons, filter) =>
      reasons.test('Unhealthy') && filter?.({ message } as never) !== false ? message : undefined;
    t.equal(judgePod(one, { nowMs, findWarning }), expected, title);
    t.equal(workloadFindings([workload], [one], nowMs, { findWarning }).length, expected === 'expected' ? 0 : 1, title);
  }
});

void t.test('an eviction is reported only if it recurs, or if nothing replaces the pod', async (t) => {
  const evicted = (age: number): Pod => ({ ...pod({}, {}, { age }), status: { phase: 'Failed', reason: 'Evicted' } });
  const judge = (...failed: Pod[]) => failedPodFindings([...failed, pod({})], nowMs).map(({ cause }) => cause);
  t.strictSame(judge(evicted(9_000), evicted(60), evicted(60)), []);
  t.match(judge(evicted(120), evicted(60)), [/like the one that it replaced \(Evicted\)/]);
  t.match(judge({ ...evicted(60), metadata: { name: 'bare' } }), [/nothing replaces it/]);
});

void t.test('findMissingReference names a required object, key or node that is gone', async (t) => {
  const [api, { signal }] = [createMemoryServer().client(), new AbortController()];
  const metadata = { namespace: 'default', name: 'map' };
  await api.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { a: '' } });
  const reading = (key: string) => ({
    containers: [{ env: [{ valueFrom: { configMapKeyRef: { name: 'map', key } } }] }],
  });
  const cases = [
    [reading('a'), undefined],
    [reading('b'), 'the ConfigMap map has no key b'],
    [{ volumes: [{ secret: { secretName: 's' } }] }, 'the Secret s does not exist'],
    [{ volumes: [{ secret: { secretName: 's', optional: true } }] }, undefined],
    [{ nodeSelector: { a: 'b' } }, 'no node matches the nodeSelector {"a":"b"}'],
  ] as const;
  const visit = { api, signal, ...createInventory(api, signal) };
  for (const [spec, expected] of cases)
    t.equal(await findMissingReference({ metadata, spec: { containers: [], ...spec } } as never, visit), expected);
});
