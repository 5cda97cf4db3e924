/**
 * Keeps a stale cache from allowing a request after this server has acknowledged the write that forbids it. The writing
 * process records the write's revision before it answers. Each process lets its caches reach the recorded revision
 * before it decides, which usually needs no wait.
 *
 *     process 1: deletes a RoleBinding at revision 20, records 20, answers
 *     process 2: gets the user's next request with its caches at 19, waits for 20, and forbids the request
 */
import { type Kind, type Resource, type Target, serverTimeout } from '@flotilla/api';
import { timeoutSignal } from '@flotilla/base';
import type { Marks } from '../processes/shared-marks.ts';
import { catchUpMaxMs } from './freshness.ts';
import type { KindCaches } from './kind-caches.ts';

/**
 * A decision waits only for the writes of its own topic, so that the deletion of pods doesn't delay every request. Every
 * write also belongs to `parameters`, because an admission policy can take any object, with its status, as a parameter.
 */
const topics = ['roles', 'credentials', 'admission', 'parameters'] as const;
export type Topic = (typeof topics)[number];

export interface AcknowledgedWrite {
  readonly target: Target;
  readonly change: 'create' | 'update' | 'delete';
  readonly subresource: string;
  readonly revision: number;
}

export interface Revocations {
  /** Must be called before a write is acknowledged. */
  record(write: AcknowledgedWrite): void;
  /**
   * Returns undefined if the caches have every recorded write of the topic, and otherwise a promise for that state.
   * @param indexed the kinds that the decision reads from an index, which is stale while their caches reload
   * @throws ApiError ServerTimeout, through the promise, if the caches don't catch up in time
   */
  pending(topic: Topic, signal: AbortSignal, indexed?: readonly Kind[]): Promise<void> | undefined;
}

/** The resources that a token or a node's key is bound to, or from which the Node authorizer derives its grants. */
const credentialResources = new Set([
  '/serviceaccounts',
  '/secrets',
  '/pods',
  '/nodes',
  '/persistentvolumeclaims',
  '/persistentvolumes',
  'storage.k8s.io/volumeattachments',
  'resource.k8s.io/resourceslices',
  'certificates.k8s.io/podcertificaterequests',
]);
const admissionResources = new Set(['/namespaces', '/resourcequotas', '/limitranges']);

/** Returns the topic of the decisions that a write can turn into a refusal. */
export function topicOf({ target, change, subresource }: Omit<AcknowledgedWrite, 'revision'>): Topic | undefined {
  if (subresource === 'status' || subresource === 'binding') return undefined;
  const { group, plural }: Resource = target.kind.resource;
  const resource = `${group}/${plural}`;
  if (group === 'admissionregistration.k8s.io' || admissionResources.has(resource)) return 'admission';
  // The first revocation of a node's key creates a ConfigMap. Every other new object can only grant something.
  if (resource === '/configmaps') return target.namespace === 'kube-system' ? 'credentials' : undefined;
  if (change === 'create') return undefined;
  if (group === 'rbac.authorization.k8s.io') return 'roles';
  return credentialResources.has(resource) ? 'credentials' : undefined;
}

interface Sources {
  readonly marks: Marks;
  readonly storeWatch: { readonly revision: number; reached(revision: number, signal: AbortSignal): Promise<boolean> };
  readonly caches: KindCaches;
}

export function trackRevocations({ marks, storeWatch, caches }: Sources): Revocations {
  const isReloading = ({ resource }: Kind): boolean => caches.of(resource).isReloading;
  const catchUp = async (revision: number, aborted: AbortSignal, indexed: readonly Kind[]): Promise<void> => {
    const signal = AbortSignal.any([aborted, timeoutSignal(catchUpMaxMs)]);
    const reload = ({ resource }: Kind): Promise<boolean> => caches.of(resource).loaded(signal);
    if (await storeWatch.reached(revision, signal)) await Promise.all(indexed.filter(isReloading).map(reload));
    if (storeWatch.revision >= revision && !indexed.some(isReloading)) return;
    throw serverTimeout({ group: 'authorization.k8s.io', resource: 'subjectaccessreviews' }, 'watch', 1);
  };
  return {
    record(write) {
      const topic = topicOf(write);
      if (topic) marks.raise(topics.indexOf(topic), write.revision);
      marks.raise(topics.indexOf('parameters'), write.revision);
    },
    pending(topic, signal, indexed = []) {
      const revision = marks.read(topics.indexOf(topic));
      const isCurrent = storeWatch.revision >= revision && (revision === 0 || !indexed.some(isReloading));
      return isCurrent ? undefined : catchUp(revision, signal, indexed);
    },
  };
}
