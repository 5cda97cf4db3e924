/** Makes simulated pods and nodes fail. A fault is an annotation on the object, which the simulated nodes act on. */
import { randomBytes } from 'node:crypto';
import { type Node, type Pod, deadNodeAnnotation, podFaultAnnotation, podFaults } from '@flotilla/api';
import type { ApiClient, ObjectName, ResourceClient } from '@flotilla/api-client';
import { throwExplained } from '@flotilla/api-client/rest';
import { OperatingError, isRecord } from '@flotilla/base';
import type { Cluster, Scope } from './api.ts';
import { pollUntil } from './polling.ts';
import { ifFound, nodes, pods } from './requests.ts';

const policyGroup = { group: 'admissionregistration.k8s.io', version: 'v1', namespaced: false };

/** Sets an annotation, or removes it if the value is null. Does nothing if the object is gone. */
async function annotate<T extends Pod | Node>(
  objects: ResourceClient<T>,
  at: ObjectName,
  annotations: Record<string, string | null>,
) {
  await ifFound(objects.patch(at, { type: 'application/merge-patch+json', body: { metadata: { annotations } } }));
}

const isReady = ({ status }: Pod | Node): boolean =>
  status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') ?? false;

export function refuseFaults(): Promise<never> {
  const text = 'only simulated pods and nodes can be made to fail; give a real pod a command that fails';
  return Promise.reject(new OperatingError('NOT_SUPPORTED', text));
}

export function nodeKiller(client: ApiClient): Cluster['failNode'] {
  return async (name) => {
    const all = client.resource(nodes);
    await all.get({ name }).catch(throwExplained);
    const setDead = async (isDead: boolean): Promise<void> => {
      await annotate(all, { name }, { [deadNodeAnnotation]: isDead ? 'true' : null });
      await pollUntil(`the node ${name} is ${isDead ? 'down' : 'ready'}`, async () => {
        const node = await ifFound(all.get({ name }));
        return !node || isReady(node) !== isDead;
      });
    };
    await setDead(true);
    return () => setDead(false);
  };
}

export function podBreaker(client: ApiClient, namespace: string): Scope['failPods'] {
  const all = client.resource(pods);
  return async (target, fault) => {
    if (!podFaults.includes(fault))
      throw new OperatingError('INVALID_OPTIONS', `"${fault}" is not a fault of pods: use ${podFaults.join(', ')}`);
    const isByName = typeof target === 'string';
    if (!isByName && !(isRecord(target) && Object.values(target).every((value) => typeof value === 'string')))
      throw new OperatingError('INVALID_OPTIONS', "select pods by a name, or by labels such as { app: 'web' }");
    if (isByName) await all.get({ namespace, name: target }).catch(throwExplained);
    const selector = isByName
      ? { fieldSelector: `metadata.name=${target}` }
      : {
          labelSelector: Object.entries(target)
            .map((pair) => pair.join('='))
            .join(),
        };
    const list = async () => (await all.list({ namespace, ...selector }).catch(throwExplained)).items;
    const setFault = async (value: string | null): Promise<void> => {
      for (const { metadata } of await list()) {
        if (value !== null || metadata.annotations?.[podFaultAnnotation] === fault)
          await annotate(all, metadata, { [podFaultAnnotation]: value });
      }
    };

    const removePolicy = isByName ? undefined : await annotateNewPods(client, { namespace, labels: target, fault });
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
async function annotateNewPods(client: ApiClient, { namespace, labels, fault }: NewPods) {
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
  const trial = { apiVersion: 'v1', kind: 'Pod', metadata: { namespace, name, labels }, spec } as const;
  const isInEffect = async (): Promise<boolean> => {
    const { metadata } = await client.resource(pods).create(trial, { dryRun: true }).catch(throwExplained);
    return metadata.annotations?.[name] !== undefined;
  };
  await isInEffect();
  for (const { plural, ...part } of parts) {
    const object = { apiVersion: 'admissionregistration.k8s.io/v1', metadata: { name }, ...part };
    await client
      .resource({ ...policyGroup, kind: part.kind, plural })
      .create(object)
      .catch(throwExplained);
  }
  await pollUntil('new pods get the fault', isInEffect);
  return async (): Promise<void> => {
    for (const { kind, plural } of parts)
      await ifFound(client.resource({ ...policyGroup, kind, plural }).delete({ name }));
    await pollUntil('new pods no longer get the fault', async () => !(await isInEffect()));
  };
}
