/** Makes simulated pods and nodes fail. A fault is an annotation on the object, which the simulated nodes act on. */
import { randomBytes } from 'node:crypto';
import { type Node, type Pod, deadNodeAnnotation, podFaultAnnotation, podFaults } from '@flotilla/api';
import { type KubeConnection, bodyOrThrow } from '@flotilla/api-client/raw-connection';
import { OperatingError, isRecord } from '@flotilla/base';
import type { Cluster, Scope } from './api.ts';
import { pollUntil } from './polling.ts';

const policiesPath = '/apis/admissionregistration.k8s.io/v1';
const json = (value: object) => ({ type: 'application/json', value });

/** Returns an object, or undefined if it does not exist. */
async function read<T>(connection: KubeConnection, path: string): Promise<T | undefined> {
  const answer = await connection.send({ method: 'GET', path });
  return answer.status === 404 ? undefined : (bodyOrThrow(answer) as T);
}

/** Sets an annotation, or removes it if the value is null. Does nothing if the object is gone. */
async function annotate(connection: KubeConnection, path: string, annotations: Record<string, string | null>) {
  const body = { type: 'application/merge-patch+json', value: { metadata: { annotations } } };
  const answer = await connection.send({ method: 'PATCH', path, body });
  if (answer.status !== 404) bodyOrThrow(answer);
}

const isReady = ({ status }: Pod | Node): boolean =>
  status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') ?? false;

export function refuseFaults(): Promise<never> {
  const text = 'only simulated pods and nodes can be made to fail; give a real pod a command that fails';
  return Promise.reject(new OperatingError('NOT_SUPPORTED', text));
}

export function nodeKiller(connection: KubeConnection): Cluster['failNode'] {
  return async (name) => {
    const path = `/api/v1/nodes/${encodeURIComponent(name)}`;
    bodyOrThrow(await connection.send({ method: 'GET', path }));
    const setDead = async (isDead: boolean): Promise<void> => {
      await annotate(connection, path, { [deadNodeAnnotation]: isDead ? 'true' : null });
      await pollUntil(`the node ${name} is ${isDead ? 'down' : 'ready'}`, async () => {
        const node = await read<Node>(connection, path);
        return !node || isReady(node) !== isDead;
      });
    };
    await setDead(true);
    return () => setDead(false);
  };
}

export function podBreaker(connection: KubeConnection, namespace: string): Scope['failPods'] {
  const podsPath = `/api/v1/namespaces/${namespace}/pods`;
  return async (target, fault) => {
    if (!podFaults.includes(fault))
      throw new OperatingError('INVALID_OPTIONS', `"${fault}" is not a fault of pods: use ${podFaults.join(', ')}`);
    const isByName = typeof target === 'string';
    if (!isByName && !(isRecord(target) && Object.values(target).every((value) => typeof value === 'string')))
      throw new OperatingError('INVALID_OPTIONS', "select pods by a name, or by labels such as { app: 'web' }");
    if (isByName) bodyOrThrow(await connection.send({ method: 'GET', path: `${podsPath}/${target}` }));
    const labelSelector = isByName ? '' : Object.entries(target).map((pair) => pair.join('='));
    const query = isByName ? `fieldSelector=metadata.name%3D${target}` : `labelSelector=${String(labelSelector)}`;
    const list = async () => (await read<{ items: readonly Pod[] }>(connection, `${podsPath}?${query}`))?.items ?? [];
    const setFault = async (value: string | null): Promise<void> => {
      for (const { metadata } of await list()) {
        if (value !== null || metadata.annotations?.[podFaultAnnotation] === fault)
          await annotate(connection, `${podsPath}/${metadata.name}`, { [podFaultAnnotation]: value });
      }
    };

    const removePolicy = isByName ? undefined : await annotateNewPods(connection, { namespace, labels: target, fault });
    await setFault(fault);
    await pollUntil('the pods have failed', async () => !(await list()).some(isReady));
    return async () => {
      await removePolicy?.();
      await setFault(null);
    };
  };
}

interface NewPods {
  readonly namespace: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly fault: string;
}

/**
 * Annotates pods at admission, so that they are never ready, not even for a moment.
 * @returns the function that stops it
 */
async function annotateNewPods(connection: KubeConnection, { namespace, labels, fault }: NewPods) {
  const name = `pod-fault-${randomBytes(4).toString('hex')}`;
  const annotations = JSON.stringify({ [podFaultAnnotation]: fault, [name]: '' });
  const expression = `Object{metadata: Object.metadata{annotations: ${annotations}}}`;
  const policy = {
    reinvocationPolicy: 'Never',
    matchConstraints: {
      namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': namespace } },
      objectSelector: { matchLabels: labels },
      resourceRules: [{ apiGroups: [''], apiVersions: ['v1'], resources: ['pods'], operations: ['CREATE'] }],
    },
    mutations: [{ patchType: 'ApplyConfiguration', applyConfiguration: { expression } }],
  };
  const parts = [
    { kind: 'MutatingAdmissionPolicy', plural: 'mutatingadmissionpolicies', spec: policy },
    { kind: 'MutatingAdmissionPolicyBinding', plural: 'mutatingadmissionpolicybindings', spec: { policyName: name } },
  ];
  // The trial pod passes every Pod Security level.
  const securityContext = {
    runAsNonRoot: true,
    allowPrivilegeEscalation: false,
    capabilities: { drop: ['ALL'] },
    seccompProfile: { type: 'RuntimeDefault' },
  };
  const spec = { containers: [{ name: 'trial', image: 'trial', securityContext }] };
  const body = json({ apiVersion: 'v1', kind: 'Pod', metadata: { name, labels }, spec });
  const isInEffect = async (): Promise<boolean> => {
    const path = `/api/v1/namespaces/${namespace}/pods?dryRun=All`;
    const { metadata } = bodyOrThrow(await connection.send({ method: 'POST', path, body })) as Pod;
    return metadata.annotations?.[name] !== undefined;
  };
  await isInEffect();
  for (const { plural, ...part } of parts) {
    const object = { apiVersion: 'admissionregistration.k8s.io/v1', metadata: { name }, ...part };
    bodyOrThrow(await connection.send({ method: 'POST', path: `${policiesPath}/${plural}`, body: json(object) }));
  }
  await pollUntil('new pods get the fault', isInEffect);
  return async (): Promise<void> => {
    for (const { plural } of parts)
      await connection.send({ method: 'DELETE', path: `${policiesPath}/${plural}/${name}` });
    await pollUntil('new pods no longer get the fault', async () => !(await isInEffect()));
  };
}
