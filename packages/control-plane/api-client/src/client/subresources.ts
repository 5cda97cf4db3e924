/**
 * Functions for the subresources that components call: binding a pod, evicting a pod, and reading and writing a
 * `scale`.
 */
import { type DeleteOptions, type KubeObject, type Pod, type Scale, pods } from '@flotilla/api';
import type { ApiClient, ChangeOptions, ObjectName, ResourceType } from './client.ts';
import type { CallOptions } from '../transport/transport.ts';

interface PodBinding {
  /** The pod to bind. If its metadata has a uid, the binding succeeds only if the stored pod has the same uid. */
  readonly pod: Pick<Pod, 'metadata'>;
  readonly node: string;
}

/** Binds a pod to a node. Fails with 409 if the pod is already bound. */
export async function bindPod(client: ApiClient, { pod, node }: PodBinding, options?: ChangeOptions): Promise<void> {
  const { name, namespace, uid } = pod.metadata;
  const body = {
    apiVersion: 'v1',
    kind: 'Binding',
    metadata: { name, namespace, uid },
    target: { apiVersion: 'v1', kind: 'Node', name: node },
  };
  await client.resource(pods).subresource('binding').create({ name, namespace }, body, options);
}

/** Evicts a pod. Fails with 429 if that would violate a PodDisruptionBudget. */
export async function evictPod(
  client: ApiClient,
  at: ObjectName,
  { deleteOptions, ...options }: ChangeOptions & { readonly deleteOptions?: DeleteOptions } = {},
): Promise<void> {
  const body = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { ...at }, deleteOptions };
  await client.resource(pods).subresource('eviction').create(at, body, options);
}

export async function readScale<T extends KubeObject>(
  client: ApiClient,
  type: ResourceType<T>,
  at: ObjectName,
  options?: CallOptions,
): Promise<Scale> {
  return (await client.resource(type).subresource('scale').get(at, options)) as Scale;
}

/**
 * Sets the replica count through the `scale` subresource. If the Scale has a resourceVersion, the write succeeds only
 * on that version.
 */
export async function writeScale<T extends KubeObject>(
  client: ApiClient,
  type: ResourceType<T>,
  scale: Scale,
  options?: ChangeOptions,
): Promise<Scale> {
  const { name, namespace } = scale.metadata;
  return (await client.resource(type).subresource('scale').update({ name, namespace }, scale, options)) as Scale;
}
