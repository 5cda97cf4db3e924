/** The Pod Security level of a pod's namespace, for the features of this kubelet that Pod Security admission does not know. */
import { type Pod, enforcedLevel, namespaces } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { isStatic } from './pod-source.ts';

/** Returns `baseline` or `restricted`, or undefined if the pod may be privileged. Rejects with the client's errors. */
export async function readEnforcedLevel(client: ApiClient, pod: Pod, signal: AbortSignal): Promise<string | undefined> {
  // The host's administrator wrote the manifest, and the API server may not be up yet.
  if (isStatic(pod)) return undefined;
  const name = pod.metadata.namespace ?? 'default';
  const namespace = await unlessNotFound(client.resource(namespaces).get({ name }, { signal }));
  return namespace && enforcedLevel(namespace);
}
