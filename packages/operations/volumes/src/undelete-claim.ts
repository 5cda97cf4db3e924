/**
 * Implements `flotilla volume undelete`, which gives a directory from the trash, or an unreferenced one, back to a
 * claim. The directory is only renamed. After an interruption it is listed as unreferenced, and the command can be
 * repeated.
 */
import { randomUUID } from 'node:crypto';
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  claimMetadataAnnotation,
  directoriesAnnotation,
  everyNode,
  isTerminating,
  localProvisioner,
  namespaces,
  nodeVolumesPath,
  persistentVolumeClaims,
  persistentVolumes,
  placeOnNode,
  provisionedByAnnotation,
  provisionerFinalizer,
  timestamp,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { nameKey, unlessNotFound } from '@flotilla/api-client';
import { shellWord, sizeText, waitUntil } from '@flotilla/base';
import { inheritBackups, readBackupRecords, readOrigin } from './backup-record.ts';
import { getClaim } from './claim-state.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';
import { type DetachedDirectory, listDetached } from './detached-directories.ts';
import { askKubelet } from './kubelet-calls.ts';
import { replaceClaim } from './replace-claim.ts';

export interface Undeletion {
  /** The name of the claim that gets the files, in their original namespace. Default: their original claim. */
  readonly as?: string | undefined;
  /** Whether the files of an existing claim may go to the trash. */
  readonly replace: boolean;
}

/**
 * Brings a claim's files back, and creates the claim if it is missing.
 * @param wanted the former claim. Its `name` may instead be the ID of a directory of any namespace.
 * @returns the claim that has the files now
 * @throws OperatingError `VOLUME_UNUSABLE` unless exactly one directory matches and its namespace exists, and the
 *   errors of `replaceClaim`
 */
export async function undeleteClaim(
  context: VolumeContext,
  wanted: ClaimName,
  { as, replace }: Undeletion,
): Promise<ClaimName> {
  const { api, signal } = context;
  const source = await chooseDirectory(context, wanted);
  const { node, directory, claim: { namespace, name } = wanted } = source;
  const target = { namespace, name: as ?? name };
  const claim =
    (await unlessNotFound(api.resource(persistentVolumeClaims).get(target, { signal }))) ??
    (await createClaim(context, target, source));
  if (isTerminating(claim))
    throw unusableClaimError(target, 'is being deleted: wait until it is gone, or use --as NAME');
  const { volumeName } = claim.spec;
  if (!volumeName || (await unlessNotFound(api.resource(persistentVolumes).get({ name: volumeName }, { signal })))) {
    await replaceClaim(context, target, { directory, node, replace });
  } else {
    await bindDirectory(context, claim, source);
  }
  if (source.record && target.name === name) {
    const former = { metadata: { name, annotations: source.record.annotations } };
    const { copiedMs, caveat } = readBackupRecords(former).find((one) => (one.node ?? node) === node) ?? {};
    const origin = readOrigin(former) ?? source.record.spec.claimRef?.uid;
    await inheritBackups(context, target, { origin, node, copiedMs, caveat });
  }
  return target;
}

/** Creates the volume that a claim names, with `source` as its directory. */
async function bindDirectory(
  context: VolumeContext,
  claim: PersistentVolumeClaim,
  source: DetachedDirectory,
): Promise<void> {
  const { api, signal } = context;
  const { node, directory } = source;
  const target = { namespace: claim.metadata.namespace ?? '', name: claim.metadata.name };
  const renamed = `${claim.spec.volumeName}_${target.namespace}_${target.name}`.slice(0, 255);
  if (renamed !== directory)
    await askKubelet(context, { node, operation: 'recover', query: { source: directory, directory: renamed } });
  await api.resource(persistentVolumes).create(buildVolume(claim, source, renamed), { signal });
  await waitUntil(context, async () =>
    (await getClaim(context, target)).status?.phase === 'Bound'
      ? undefined
      : `claim ${nameKey(target)} is not bound yet`,
  );
}

async function chooseDirectory(context: VolumeContext, wanted: ClaimName): Promise<DetachedDirectory> {
  const hasName = ({ claim }: DetachedDirectory): boolean => claim !== undefined && nameKey(claim) === nameKey(wanted);
  const all = await listDetached(context, { measures: hasName });
  const [first, ...others] = all.filter((one) => hasName(one) || (one.id === wanted.name && one.claim));
  if (!first) throw unusableClaimError(wanted, 'has no files in the trash: see `flotilla volume list -A`');
  if (others.length === 0) return first;
  const lines = [first, ...others].map(({ id, state, trashedAtMs, usedBytes }) => {
    const when = trashedAtMs === undefined ? '' : ` at ${timestamp(trashedAtMs)}`;
    return `\n  ${id}  ${state}${when}${usedBytes === undefined ? '' : `, ${sizeText(usedBytes)}`}`;
  });
  throw unusableClaimError(
    wanted,
    `has had several directories. Give one of these IDs instead of its name:${lines.join('')}`,
  );
}

/** Creates a claim that names a volume which does not exist yet, so that no waiting pod can start on an empty one. */
async function createClaim(
  { api, signal, report }: VolumeContext,
  target: ClaimName,
  { record, claim: original }: DetachedDirectory,
): Promise<PersistentVolumeClaim> {
  // The trash does not record a namespace's labels, and a namespace without them would have no Pod Security.
  if (!(await unlessNotFound(api.resource(namespaces).get({ name: target.namespace }, { signal })))) {
    const word = shellWord(target.namespace);
    throw unusableClaimError(
      target,
      `needs its namespace, which is missing. Create it from your manifest, or with ` +
        `\`kubectl create namespace ${word}\`, and repeat this command. ` +
        `\`flotilla backup restore-namespace ${word}\` then brings back its labels and policies`,
    );
  }
  if (!record)
    report('Warning: the original request is unknown, so the claim asks for 1Gi of the default StorageClass');
  const { accessModes = ['ReadWriteOnce'], capacity = { storage: '1Gi' }, storageClassName } = record?.spec ?? {};
  // A claim with another name gets no labels, so that nothing mistakes it for the original.
  const kept = original?.name === target.name ? record?.annotations?.[claimMetadataAnnotation] : undefined;
  const { labels, annotations } = JSON.parse(kept ?? '{}') as Partial<PersistentVolumeClaim['metadata']>;
  const claim: PersistentVolumeClaim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: {
      ...target,
      labels,
      annotations: { ...annotations, ...(record?.isPerNode === true && { [volumePerNodeAnnotation]: 'true' }) },
    },
    spec: { accessModes, resources: { requests: capacity }, storageClassName, volumeName: `pvc-${randomUUID()}` },
  };
  const extent =
    kept === undefined ? 'without labels or annotations' : "with its labels, and Flotilla's and Helm's annotations";
  report(`creating claim ${nameKey(target)} ${extent}`);
  return api.resource(persistentVolumeClaims).create(claim, { signal });
}

function buildVolume(
  { metadata, spec }: PersistentVolumeClaim,
  source: DetachedDirectory,
  directory: string,
): PersistentVolume {
  const { node, isShared, path, record } = source;
  const { namespace, name, uid, annotations } = metadata;
  const { labels, nodeAffinity } = placeOnNode(annotations?.[volumePerNodeAnnotation] === 'true' ? everyNode : node);
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name: spec.volumeName ?? '',
      labels: isShared ? undefined : labels,
      annotations: {
        [provisionedByAnnotation]: localProvisioner,
        ...(!isShared && { [directoriesAnnotation]: JSON.stringify({ [node]: directory }) }),
      },
      finalizers: [provisionerFinalizer],
    },
    spec: {
      accessModes: spec.accessModes,
      capacity: spec.resources?.requests,
      storageClassName: spec.storageClassName,
      claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid },
      // An unreferenced directory may have had the policy Retain, so it must not begin to expire with its claim.
      persistentVolumeReclaimPolicy:
        record?.spec.persistentVolumeReclaimPolicy ?? (source.state === 'unreferenced' ? 'Retain' : 'Delete'),
      ...(isShared
        ? { hostPath: { path: path.slice(0, -source.directory.length) + directory, type: 'Directory' } }
        : { local: { path: `${nodeVolumesPath}/${directory}` }, nodeAffinity }),
    },
  };
}
