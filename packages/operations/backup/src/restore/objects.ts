/**
 * Writes the objects of a namespace's restore. An object that needs owner references or a status carries
 * `restoringLabel` until it has them, so that repeating an interrupted restore completes exactly these objects.
 */
import {
  ApiError,
  type KubeObject,
  type OwnerReference,
  awaitingDataAnnotation,
  classifyRejection,
  deepEqual,
  isBeingRestored,
  isTerminating,
  parseApiVersion,
  resourceQuotas,
  restoringLabel,
} from '@flotilla/api';
import {
  type ResourceClient,
  awaitCondition,
  discoverResources,
  isAlreadyExists,
  unlessNotFound,
} from '@flotilla/api-client';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import type { VolumeContext } from '@flotilla/volumes';
import {
  type AnyObject,
  buildManifest,
  describeObject,
  groupKindOf,
  isKind,
  statusToRestore,
  withoutClusterIps,
  withoutNodePorts,
} from './manifests.ts';
import type { ObjectStep } from './object-plan.ts';

export interface ObjectContext extends VolumeContext {
  /** Returns undefined if the cluster does not serve the kind. */
  findResource(type: Pick<KubeObject, 'apiVersion' | 'kind'>): ResourceClient<AnyObject> | undefined;
}

const mergePatch = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

export async function discoverKinds(context: VolumeContext): Promise<ObjectContext> {
  const { api, signal } = context;
  const { resources } = await discoverResources(api, { signal });
  return {
    ...context,
    findResource({ apiVersion, kind }) {
      const { group, version } = parseApiVersion(apiVersion);
      const served = resources.find((one) => one.group === group && one.kind === kind);
      return served && api.resource<AnyObject>({ ...served, version });
    },
  };
}

/** Returns the object that now has the kind and the name of the given one. */
export async function readCurrent(context: ObjectContext, object: KubeObject): Promise<AnyObject | undefined> {
  const resource = context.findResource(object);
  if (!resource) return undefined;
  const { namespace, name } = object.metadata;
  const place = resource.type.namespaced ? { namespace, name } : { name };
  return await unlessNotFound(resource.get(place, { signal: context.signal }));
}

function requireResource(context: ObjectContext, object: KubeObject): ResourceClient<AnyObject> {
  const resource = context.findResource(object);
  if (resource) return resource;
  const advice = 'install its CustomResourceDefinition, or enable its add-on';
  throw new OperatingError('RESTORE_INCOMPLETE', `the cluster does not serve this kind: ${advice}`);
}

/** Without an object of these kinds, the workloads would start on empty volumes, or without their restrictions. */
const essentialKinds = [
  'Namespace',
  'PersistentVolumeClaim',
  'NetworkPolicy.networking.k8s.io',
  'LimitRange',
  'ResourceQuota',
];
const quotaWaitMs = 30_000;

/**
 * Carries out the steps, and returns a message for each object that failed.
 * @throws OperatingError `RESTORE_INCOMPLETE` if no workload may be created because of a failure
 */
export async function writeObjects(context: ObjectContext, steps: readonly ObjectStep[]): Promise<readonly string[]> {
  const failures: string[] = [];
  /** The old UIDs of the objects that failed, and of their owners, which must not act without them. */
  const blocked = new Set<string | undefined>();
  const attempt = async (saved: AnyObject, write: () => Promise<void>): Promise<void> => {
    try {
      if (blocked.has(saved.metadata.uid)) throw new Error('an object that it owns has failed');
      await write();
    } catch (cause) {
      context.signal.throwIfAborted();
      const text = `${describeObject(saved)} could not be restored: ${errorMessageOf(cause)}`;
      if (essentialKinds.includes(groupKindOf(saved))) throw new OperatingError('RESTORE_INCOMPLETE', text, { cause });
      failures.push(text);
      for (const { uid } of [saved.metadata, ...(saved.metadata.ownerReferences ?? [])]) blocked.add(uid);
    }
  };
  for (const { saved, action } of steps) {
    if (action === 'create') await attempt(saved, () => create(context, saved));
    if (action === 'overwrite') await attempt(saved, () => overwrite(context, saved));
    if (action === 'label') await attempt(saved, () => label(context, saved));
  }
  for (const { saved } of steps.filter((step) => isBeingRestored(buildManifest(step.saved)))) {
    const involved = [saved.metadata, ...(saved.metadata.ownerReferences ?? [])];
    // A finished Job may be removed at any moment, because its time to live has passed.
    if (!involved.some(({ uid }) => blocked.has(uid)))
      await attempt(saved, () => unlessNotFound(complete(context, saved)));
  }
  return failures;
}

async function create(context: ObjectContext, saved: AnyObject): Promise<void> {
  try {
    await createManifest(context, buildManifest(saved));
  } catch (error) {
    // A controller creates this ServiceAccount as soon as the Namespace exists, but without its image pull secrets.
    if (!isAlreadyExists(error) || describeObject(saved) !== 'serviceaccount/default') throw error;
    return await overwrite(context, saved);
  }
  await restoreFieldManagers(context, saved);
  if (groupKindOf(saved) === 'ResourceQuota') await awaitUsage(context, saved);
}

/** Gives the quota controller some time to count the usage, without which the quota would reject the next objects. */
async function awaitUsage({ api, clock, signal }: ObjectContext, { metadata }: AnyObject): Promise<void> {
  const wait = { namespace: metadata.namespace, name: metadata.name, clock, signal, timeoutMs: quotaWaitMs };
  await awaitCondition(api, resourceQuotas, (quota) => quota?.status?.used !== undefined, wait);
}

/** Adds those labels and annotations of the backup that the object lacks. */
async function label(context: ObjectContext, saved: AnyObject): Promise<void> {
  const current = await readCurrent(context, saved);
  const labels = { ...saved.metadata.labels, ...current?.metadata.labels };
  const annotations = { ...saved.metadata.annotations, ...current?.metadata.annotations };
  const patch = mergePatch({ metadata: { labels, annotations } });
  await requireResource(context, saved).patch(saved.metadata, patch, { signal: context.signal });
}

async function createManifest(context: ObjectContext, manifest: AnyObject): Promise<void> {
  try {
    await requireResource(context, manifest).create(manifest, { signal: context.signal });
  } catch (error) {
    if (!isKind(manifest, 'Service') || !(error instanceof ApiError)) throw error;
    const type = classifyRejection(error.status);
    const isAddress = type === 'cluster-ip-taken';
    if (!isAddress && type !== 'port-taken') throw error;
    const relaxed = isAddress ? withoutClusterIps(manifest) : withoutNodePorts(manifest);
    if (deepEqual(relaxed, manifest)) throw error;
    await createManifest(context, relaxed);
    context.report(
      `Warning: ${describeObject(manifest)} gets ${isAddress ? 'a new cluster IP' : 'new node ports'}: ${error.message}`,
    );
  }
}

async function overwrite(context: ObjectContext, saved: AnyObject): Promise<void> {
  const { signal } = context;
  const resource = requireResource(context, saved);
  const manifest = buildManifest(isKind(saved, 'Service') ? withoutClusterIps(saved) : saved);
  if (groupKindOf(saved) === 'PersistentVolumeClaim') {
    const annotations = { ...manifest.metadata.annotations, [awaitingDataAnnotation]: undefined };
    const patch = mergePatch({ metadata: { labels: saved.metadata.labels, annotations } });
    return void (await resource.patch(saved.metadata, patch, { signal }));
  }
  const current = await resource.get(saved.metadata, { signal });
  const metadata = { ...current.metadata, labels: saved.metadata.labels, annotations: manifest.metadata.annotations };
  await resource.update({ ...manifest, metadata }, { signal });
  await restoreFieldManagers(context, saved);
}

/** Gives the fields back to their managers, whose next server-side apply would otherwise conflict with the restore. */
async function restoreFieldManagers(context: ObjectContext, saved: AnyObject): Promise<void> {
  const { managedFields } = saved.metadata;
  if (!managedFields?.length) return;
  const patch = mergePatch({ metadata: { managedFields } });
  await requireResource(context, saved).patch(saved.metadata, patch, { signal: context.signal });
}

async function complete(context: ObjectContext, saved: AnyObject): Promise<void> {
  const { signal } = context;
  const current = await readCurrent(context, saved);
  if (!current || !isBeingRestored(current)) return;
  const [resource, status] = [requireResource(context, saved), statusToRestore(saved)];
  if (status) {
    const patch = {
      type: 'application/json-patch+json',
      body: [{ op: 'add', path: '/status', value: status }],
    } as const;
    await resource.patch(saved.metadata, patch, { subresource: 'status', signal });
  }
  const metadata = { ownerReferences: await findOwners(context, saved), labels: { [restoringLabel]: null } };
  const resumption = status && isKind(saved, 'Job.batch') ? { spec: { suspend: saved.spec.suspend ?? false } } : {};
  await resource.patch(saved.metadata, mergePatch({ metadata, ...resumption }), { signal });
}

/** Returns the owner references with the present UIDs. It drops those that would get the object deleted. */
async function findOwners(context: ObjectContext, { metadata }: AnyObject): Promise<readonly OwnerReference[]> {
  const references: OwnerReference[] = [];
  for (const reference of metadata.ownerReferences ?? []) {
    const { apiVersion, kind, name } = reference;
    const owner = await readCurrent(context, { apiVersion, kind, metadata: { namespace: metadata.namespace, name } });
    if (owner && !isTerminating(owner)) references.push({ ...reference, uid: owner.metadata.uid ?? '' });
  }
  return references;
}
