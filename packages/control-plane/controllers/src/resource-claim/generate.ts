/**
 * Generates a pod's ResourceClaims from ResourceClaimTemplates, and records their names in the pod's status. A
 * generated claim that was deleted is created again.
 */
import { createHash } from 'node:crypto';
import {
  type Pod,
  type PodResourceClaim,
  controllerReference,
  deepEqual,
  generatedName,
  pods,
  resourceClaimTemplates,
  resourceClaims,
} from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, keyOf, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { Caches } from '../caches/caches.ts';
import { patchCached } from '../caches/patch-cached.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { byController } from '../ownership/indexes.ts';
import type { OwnWrites } from '../ownership/own-writes.ts';
import type { ResourceClaim } from './claims-of-pod.ts';

/** The annotation that records for which entry of the pod's `spec.resourceClaims` a ResourceClaim was generated. */
const entryAnnotation = 'resource.kubernetes.io/pod-claim-name';
/**
 * Maximum combined length of the two names from which a claim's name is generated: the pod's name and the name of its
 * `spec.resourceClaims` entry. With two hyphens and a five-character suffix, the claim name then has at most 63
 * characters.
 */
const namesMaxLength = 56;

interface Generating {
  readonly pod: Pod;
  readonly written: OwnWrites;
}

export async function generateClaims(
  context: ControllerContext,
  generating: Generating,
  signal: AbortSignal,
): Promise<void> {
  const { caches, client } = context;
  const { pod } = generating;
  const known = pod.status?.resourceClaimStatuses ?? [];
  const statuses = new Map(known.map((status) => [status.name, status]));
  const owned = caches.of(resourceClaims).find(byController, pod.metadata.uid ?? '');
  for (const entry of pod.spec.resourceClaims ?? []) {
    const { name, resourceClaimTemplateName } = entry;
    const status = statuses.get(name);
    // A status entry without a `resourceClaimName` means that no claim is needed for this entry.
    if (!resourceClaimTemplateName || (status && status.resourceClaimName === undefined)) continue;
    const claim =
      owned.find(({ metadata }) => metadata.name === status?.resourceClaimName) ??
      owned.find(({ metadata }) => metadata.annotations?.[entryAnnotation] === name) ??
      (await createClaim(context, { ...generating, entry }, signal));
    if (claim) statuses.set(name, { name, resourceClaimName: claim.metadata.name });
  }
  const resourceClaimStatuses = [...statuses.values()];
  if (deepEqual(resourceClaimStatuses, known)) return;
  await unlessNotFound(patchCached(client.resource(pods), pod, { status: { resourceClaimStatuses } }, { signal }));
}

/**
 * Creates the ResourceClaim for one entry of the pod's `spec.resourceClaims`, from the entry's template.
 * @returns undefined if the template does not exist or the namespace is terminating
 */
async function createClaim(
  { caches, client, recorder }: ControllerContext,
  { pod, written, entry }: Generating & { readonly entry: PodResourceClaim },
  signal: AbortSignal,
): Promise<ResourceClaim | undefined> {
  const { namespace } = pod.metadata;
  const tell = (problem: string): void => {
    const message = `PodResourceClaim ${entry.name}: ${problem}`;
    recorder.record(pod, { type: 'Warning', reason: 'FailedResourceClaimCreation', message });
  };
  const template = caches.of(resourceClaimTemplates).get(`${namespace}/${entry.resourceClaimTemplateName}`);
  if (!template) {
    tell(`resource claim template "${entry.resourceClaimTemplateName}": not found`);
    return undefined;
  }
  const { labels, annotations } = template.spec.metadata;
  const metadata = {
    namespace,
    name: claimName(caches, pod, entry),
    labels,
    annotations: { ...annotations, [entryAnnotation]: entry.name },
    ownerReferences: [controllerReference(pod)],
  };
  const { apiVersion, kind } = resourceClaims;
  try {
    const claim = await client
      .resource(resourceClaims)
      .create({ apiVersion, kind, metadata, spec: template.spec.spec }, { signal });
    written.wrote(keyOf(pod), claim);
    return claim;
  } catch (error) {
    if (isNamespaceTerminating(error)) return undefined;
    if (!isAlreadyExists(error)) tell(`create ResourceClaim ${metadata.name}: ${errorMessageOf(error)}`);
    throw error;
  }
}

/**
 * Returns the name for a generated claim, e.g. `pod-entry-x7k2p`. The suffix is derived from the pod's uid, so a
 * retried create cannot produce a second claim. If the pod name and the entry name are too long, both are truncated
 * proportionally.
 */
function claimName(caches: Caches, { metadata }: Pod, entry: PodResourceClaim): string {
  const share = Math.min(1, namesMaxLength / (metadata.name.length + entry.name.length));
  const cut = (name: string): string => name.slice(0, Math.max(1, Math.floor(name.length * share))).replace(/\.$/u, '');
  for (let attempt = 0; ; attempt++) {
    const bytes = [...createHash('sha256').update(`${metadata.uid} ${entry.name} ${attempt}`).digest()];
    const name = generatedName(`${cut(metadata.name)}-${cut(entry.name)}-`, () => (bytes.pop() ?? 0) / 256);
    if (!caches.of(resourceClaims).get(`${metadata.namespace}/${name}`)) return name;
  }
}
