/**
 * Reads the Pod Security level of a pod's namespace. The kubelet uses the level to restrict those of its features that
 * Pod Security admission does not cover.
 */
import { type Pod, enforcedLevel, namespaces } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { isStatic } from './pod-source.ts';

/**
 * Returns the level that the pod's namespace enforces (`baseline` or `restricted`), or undefined if the pod may be
 * privileged. Errors of the API client are thrown.
 */
export async function readEnforcedLevel(client: ApiClient, pod: Pod, signal: AbortSignal): Promise<string | undefined> {
  // Static pods are exempt, because the host's administrator writes their manifests and the API server may not be
  // running yet.
  if (isStatic(pod)) return undefined;
  const name = pod.metadata.namespace ?? 'default';
  const namespace = await unlessNotFound(client.resource(namespaces).get({ name }, { signal }));
  return namespace && enforcedLevel(namespace);
}
