/**
 * Reconciles one StackService by writing the objects and the status that its plan calls for.
 *
 * - Each rollout step is saved in the status before it is acted on, and after each write the reconciler waits for the
 *   informer cache to catch up. So no decision is repeated on stale data, and a spec that was rolled back is never
 *   applied again.
 * - The only StackServices that the reconciler deletes are one-off containers that request removal.
 * - It writes only in the StackService's namespace, and only to objects that it created for that StackService.
 */
import {
  type Annotation,
  type KubeObject,
  type PersistentVolumeClaim,
  controllerOf,
  controllerReference,
  deepEqual,
  isBeingRestored,
  isTerminating,
  persistentVolumeClaims,
} from '@flotilla/api';
import {
  type ApiClient,
  type Informer,
  type Reconcile,
  isAlreadyExists,
  isForbidden,
  isInvalid,
  isNamespaceTerminating,
  parseResourceVersion,
  unlessNotFound,
} from '@flotilla/api-client';
import { type Clock, isRecord, errorMessageOf } from '@flotilla/base';
import { findRemovalMs } from '../plan/exited.ts';
import { type Plan, planStackService } from '../plan/plan.ts';
import { advanceRollout, readRolloutState } from '../plan/rollout.ts';
import type { LocalHost } from '../plan/subject.ts';
import type { Workload } from '../plan/workloads.ts';
import { shortHash } from '../stack-service/names.ts';
import { type StackService, type StackServiceStatus, stackServices } from '../stack-service/stack-service.ts';
import { type Caches, observeService, ownedBy } from './caches.ts';

export interface ReconcilerOptions {
  readonly client: ApiClient;
  readonly caches: Caches;
  readonly host: LocalHost | undefined;
  readonly clock: Clock;
}

interface Writer extends ReconcilerOptions {
  readonly service: StackService;
  readonly signal: AbortSignal;
}

/** A hash of the desired object as of the last write. If the hash is unchanged, the update is skipped. */
const planAnnotation = 'compose.flotilla.dev/plan' satisfies Annotation<{
  on: 'any';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
/** The delay before the controller retries a write that the API server rejected. */
const rejectedRequeueMs = 5_000;

export function createReconciler(options: ReconcilerOptions): Reconcile {
  const { caches, host, clock } = options;
  return async (key, signal) => {
    const cached = caches.stackServices.get(key);
    if (!cached || isTerminating(cached) || isBeingRestored(cached)) return undefined;
    const view = (service: StackService) => observeService(caches, service, { host, nowMs: clock.wallMs() });
    const removalMs = findRemovalMs(cached, view(cached).pods);
    if (removalMs <= clock.wallMs()) {
      const how = { propagationPolicy: 'Background', preconditions: { uid: cached.metadata.uid } };
      await unlessNotFound(options.client.resource(stackServices).delete(cached.metadata, how, { signal }));
      return undefined;
    }
    const service = await writeStatus(
      { ...options, service: cached, signal },
      { ...cached.status, ...advanceRollout(view(cached)) },
    );
    const writer = { ...options, service, signal };
    const writeFailure = await writeObjects(writer, planStackService(view(service)));
    const input = { ...view(service), writeFailure };
    const { status, expiresAtMs } = planStackService(input);
    // If the rollout has advanced another step in the meantime, the planned status is already outdated, so write only
    // the new rollout state. That write triggers another reconcile.
    const next = advanceRollout(input);
    await writeStatus(writer, deepEqual(next, readRolloutState(service)) ? status : { ...service.status, ...next });
    const waitMs = Math.min(
      Math.min(expiresAtMs, removalMs) - clock.wallMs(),
      writeFailure === undefined ? Infinity : rejectedRequeueMs,
    );
    return Number.isFinite(waitMs) ? { requeueAfterMs: Math.max(0, waitMs) } : undefined;
  };
}

async function writeStatus(
  { client, caches, service, signal }: Writer,
  status: StackServiceStatus,
): Promise<StackService> {
  if (deepEqual(status, service.status ?? {})) return service;
  const written = await client.resource(stackServices).updateStatus({ ...service, status }, { signal });
  await caches.stackServices.waitForRevision(parseResourceVersion(written.metadata.resourceVersion), signal);
  return written;
}

/**
 * Creates, updates and deletes the service's objects so that they match the plan. It stops at the first object that is
 * rejected, leaving the remaining ones unchanged.
 * @returns the reason for the rejection, or undefined if all writes succeeded
 */
async function writeObjects(writer: Writer, { objects, kept, claims }: Plan): Promise<string | undefined> {
  const { client, caches, service, signal } = writer;
  for (const informer of Object.values(caches.owned) as readonly Informer<KubeObject>[]) {
    const present = new Map(ownedBy(informer, service).map((object) => [object.metadata.name, object]));
    for (const wanted of objects.filter(({ kind }) => kind === informer.type.kind)) {
      const rejection = await writeObject(writer, informer, {
        wanted,
        present: present.get(wanted.metadata.name),
        claims,
      });
      if (rejection !== undefined) return rejection;
      present.delete(wanted.metadata.name);
    }
    for (const { metadata } of [...present.values()].filter(
      (object) => !isTerminating(object) && !kept.some(({ metadata }) => metadata.uid === object.metadata.uid),
    )) {
      const how = { propagationPolicy: 'Background', preconditions: { uid: metadata.uid } };
      await unlessNotFound(client.resource(informer.type).delete(metadata, how, { signal }));
    }
  }
  return undefined;
}

async function writeObject(
  writer: Writer,
  informer: Informer<KubeObject>,
  {
    wanted,
    present,
    claims,
  }: Pick<Plan, 'claims'> & { readonly wanted: KubeObject; readonly present: KubeObject | undefined },
): Promise<string | undefined> {
  const { client, service, signal } = writer;
  const hash = shortHash(JSON.stringify(wanted), 10);
  if (present?.metadata.annotations?.[planAnnotation] === hash && replicasOf(present) === replicasOf(wanted))
    return undefined;
  const resource = client.resource(informer.type);
  const metadata = {
    ...present?.metadata,
    ...wanted.metadata,
    annotations: { ...present?.metadata.annotations, ...wanted.metadata.annotations, [planAnnotation]: hash },
    ownerReferences: [{ ...controllerReference(service), blockOwnerDeletion: undefined }],
  };
  try {
    const mounted = mountedClaims(wanted);
    for (const claim of claims) if (mounted.has(claim.metadata.name)) await ensureClaim(writer, claim);
    const written = await (!present
      ? resource.create({ ...wanted, metadata }, { signal })
      : resource.update({ ...(wanted.kind === 'Job' ? resized(present, wanted) : wanted), metadata }, { signal }));
    await informer.waitForRevision(parseResourceVersion(written.metadata.resourceVersion), signal);
    return undefined;
  } catch (error) {
    if (isInvalid(error) || (isForbidden(error) && !isNamespaceTerminating(error))) return errorMessageOf(error);
    if (!isAlreadyExists(error)) throw error;
    // If the existing object belongs to a deleted StackService of the same name, the garbage collector will remove it
    // soon, so rethrow to retry.
    const owner = controllerOf(await resource.get(metadata, { signal }));
    if (owner?.kind === service.kind && owner.name === service.metadata.name) throw error;
    return `${wanted.kind} ${metadata.name} exists, and is not part of this service`;
  }
}

function mountedClaims(object: KubeObject): ReadonlySet<string | undefined> {
  const volumes = isWorkload(object) ? object.spec.template.spec?.volumes : undefined;
  return new Set(volumes?.map(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName));
}

function isWorkload(object: KubeObject): object is Workload {
  return 'template' in specOf(object);
}

async function ensureClaim({ client, signal }: Writer, claim: PersistentVolumeClaim): Promise<void> {
  const resource = client.resource(persistentVolumeClaims);
  if (!(await unlessNotFound(resource.get(claim.metadata, { signal })))) await resource.create(claim, { signal });
}

function specOf(object: KubeObject): Readonly<Record<string, unknown>> {
  return 'spec' in object && isRecord(object.spec) ? object.spec : {};
}

/**
 * Returns an object's `spec.replicas`. It is compared separately because `kubectl scale` changes it without updating
 * the hash annotation that the controller otherwise uses to detect changes.
 */
function replicasOf(object: KubeObject): unknown {
  return specOf(object)['replicas'];
}

/**
 * Returns the existing Job with the parallelism of the wanted Job. Parallelism is the only field that changes without
 * the Job being renamed, and the rest of the spec must keep the fields that the API server added.
 */
function resized(present: KubeObject, wanted: KubeObject): KubeObject & { readonly spec: unknown } {
  return { ...present, spec: { ...specOf(present), parallelism: specOf(wanted)['parallelism'] ?? 1 } };
}
