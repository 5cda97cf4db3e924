/** Tests the rules about Services, Ingress backends and rollouts that the commands and the dashboard share. */
import {
  countReplicas,
  findServiceProblem,
  explainUnreadyPod,
  judgeRollout,
  resolveBackend,
} from '@flotilla/api/explanations';
import t from 'tap';

const labels = { app: 'web' };
const service = (spec: object) => ({ metadata: { name: 'web' }, spec: { selector: labels, ...spec } }) as never;
const ready = { conditions: [{ type: 'Ready', status: 'True' }] };
const pod = (spec: object = {}, status: object = ready, metadata: object = {}) =>
  ({ metadata: { name: 'a', labels, ...metadata }, spec: { containers: [], ...spec }, status }) as never;

void t.test('findServiceProblem finds what keeps the EndpointSlice controller from listing a ready pod', async (t) => {
  const ports = [{ name: 'http', containerPort: 8080 }];
  const named = { ports: [{ port: 80, targetPort: 'http' }] };
  const cases = [
    ['a ready pod', {}, [pod()], undefined],
    ['an empty selector', { selector: {} }, [pod()], 'no-selector'],
    ['another value', { selector: { app: 'db' } }, [pod()], 'no-pod'],
    ['an empty value', { selector: { tier: '' } }, [pod()], 'no-pod'],
    ['an unready pod', {}, [pod({}, {})], 'unready'],
    ['a terminating pod', {}, [pod({}, ready, { deletionTimestamp: '2026-01-01T00:00:00Z' })], 'unready'],
    ["a container's port", named, [pod({ containers: [{ ports }] })], undefined],
    ["a sidecar's port", named, [pod({ initContainers: [{ ports, restartPolicy: 'Always' }] })], undefined],
    ["an init container's port", named, [pod({ initContainers: [{ ports }] })], 'unknown-port'],
    ['only an unready pod has the port', named, [pod(), pod({ containers: [{ ports }] }, {})], 'unknown-port'],
    ['no pod is ready or has the port', named, [pod({}, {})], 'unknown-port'],
  ] as const;
  for (const [title, spec, pods, expected] of cases)
    t.equal(findServiceProblem(service(spec), pods)?.type, expected, title);
  t.equal(findServiceProblem(service(named), [pod()], []), undefined, 'only the given ports count');
});

void t.test('resolveBackend finds a port by its name or number, and needs none of an ExternalName', async (t) => {
  const own = { ports: [{ name: 'http', port: 80 }] };
  const cases = [
    [{ name: 'web', port: { name: 'http' } }, own, 'found'],
    [{ name: 'web', port: { name: '', number: 80 } }, own, 'found'],
    [{ name: 'web', port: { number: 81 } }, own, 'no-port'],
    [{ name: 'web', port: { number: 81 } }, { type: 'ExternalName' }, 'found'],
    [{ name: 'db', port: { number: 80 } }, own, 'no-service'],
    [undefined, own, 'not-a-service'],
  ] as const;
  for (const [backend, spec, expected] of cases)
    t.equal(resolveBackend(backend, [service(spec)]).type, expected, JSON.stringify([backend, spec]));
});

const workload = (kind: string, status: object) =>
  ({ kind, metadata: { generation: 2 }, spec: { replicas: 3 }, status: { observedGeneration: 2, ...status } }) as never;

void t.test("countReplicas reads each kind's own fields", async (t) => {
  const status = { replicas: 5, updatedReplicas: 4, readyReplicas: 2, availableReplicas: 1 };
  const onNodes = {
    desiredNumberScheduled: 3,
    currentNumberScheduled: 5,
    updatedNumberScheduled: 4,
    numberReady: 2,
    numberAvailable: 1,
  };
  const counts = { wanted: 3, total: 5, updated: 4, ready: 2, available: 1 };
  t.strictSame(countReplicas(workload('Deployment', status)), counts);
  t.strictSame(countReplicas(workload('StatefulSet', status)), { ...counts, available: 2 });
  t.strictSame(countReplicas(workload('DaemonSet', onNodes)), counts);
});

void t.test('judgeRollout says what a rollout waits for', async (t) => {
  const done = { replicas: 3, updatedReplicas: 3, availableReplicas: 3 };
  const onNodes = { desiredNumberScheduled: 2, updatedNumberScheduled: 2, numberAvailable: 2 };
  const cases = [
    ['Deployment', done, undefined],
    ['Deployment', { ...done, observedGeneration: undefined }, 'no controller has seen it yet'],
    ['Deployment', { ...done, observedGeneration: 1 }, 'its controller has not seen the last change'],
    ['StatefulSet', { replicas: 3, updatedReplicas: 3, readyReplicas: 3 }, undefined],
    ['StatefulSet', { replicas: 3, updatedReplicas: 1, readyReplicas: 3 }, '1 of 3 replicas are updated'],
    ['ReplicaSet', { replicas: 3, availableReplicas: 3 }, undefined],
    ['ReplicationController', { replicas: 3 }, '0 of 3 replicas are available'],
    ['DaemonSet', onNodes, undefined],
    ['DaemonSet', { ...onNodes, updatedNumberScheduled: 1 }, 'it is available on 1 of 2 nodes'],
  ] as const;
  for (const [kind, status, why] of cases)
    t.strictSame(judgeRollout(workload(kind, status)), why ? { state: 'waiting', why } : { state: 'ready' }, kind);
});

void t.test('explainUnreadyPod gives a reason once if a container and a warning both have it', async (t) => {
  const message = 'secret "db" not found';
  const status = { containerStatuses: [{ name: 'main', ready: false, state: { waiting: { message } } }] };
  const pod = { metadata: { name: 'web' }, spec: { nodeName: 'a' }, status };
  const explain = (warning: string) =>
    explainUnreadyPod(pod, { findWarning: (_, reasons) => (reasons.test('FailedMount') ? warning : undefined) });
  t.equal(explain(`MountVolume.SetUp failed: ${message}`), `MountVolume.SetUp failed: ${message}`);
  t.equal(explain('the disk is full'), `${message}; the disk is full`);
});
