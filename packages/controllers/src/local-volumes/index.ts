/**
 * Volumes of a cluster on one machine: a claim gets a directory there, which all nodes reach, so its pods may move. The directory goes with
 * the claim, unless the class says `Retain`. Nothing keeps a pod from writing more than the claim asks for.
 */
import { chmod, mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  type StorageClass,
  isBound,
  localProvisioner,
  persistentVolumeClaims,
  persistentVolumes,
  provisionedByAnnotation,
  selectedNodeAnnotation,
  storageClassOf,
  storageClasses,
} from '@flotilla/api';
import { isAlreadyExists, isNotFound, isUnreachable, keyOf } from '@flotilla/api-client';
import { messageOf } from '@flotilla/base';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { release } from '../ownership/finalizer.ts';
import type { LocalVolumes } from '../framework/settings.ts';

/** Keeps a volume until its directory is removed, no matter who deletes the volume. */
const finalizer = 'external-provisioner.volume.kubernetes.io/finalizer';

export const localVolumeProvisioner: ControllerDefinition = {
  name: 'local-volume-provisioner',
  workers: 2,
  reads: [persistentVolumeClaims, persistentVolumes, storageClasses],
  register(context) {
    const { caches, enqueueOn, settings } = context;
    const { localVolumes } = settings;
    enqueueOn(persistentVolumeClaims, (claim) => [`claim ${keyOf(claim)}`]);
    enqueueOn(persistentVolumes, (volume) => [`volume ${keyOf(volume)}`]);
    enqueueOn(storageClasses, ({ metadata }, change) =>
      change === 'added'
        ? caches
            .of(persistentVolumeClaims)
            .list()
            .filter((claim) => storageClassOf(claim) === metadata.name)
            .map((claim) => `claim ${keyOf(claim)}`)
        : [],
    );
    return async (key, signal) => {
      if (!localVolumes) return;
      const [sort, name = ''] = key.split(' ');
      if (sort === 'claim') {
        const claim = caches.of(persistentVolumeClaims).get(name);
        const storageClass = claim && caches.of(storageClasses).get(storageClassOf(claim));
        if (storageClass && isWanted(claim, storageClass)) {
          await provision(context, { localVolumes, claim, storageClass }, signal);
        }
      } else {
        const volume = caches.of(persistentVolumes).get(name);
        if (volume) await reclaim(context, { localVolumes, volume }, signal);
      }
    };
  },
};

function isWanted(claim: PersistentVolumeClaim, { provisioner, volumeBindingMode }: StorageClass): boolean {
  const { deletionTimestamp, annotations } = claim.metadata;
  if (provisioner !== localProvisioner || deletionTimestamp !== undefined) return false;
  if (isBound(claim) || (claim.spec.volumeName ?? '') !== '') return false;
  return volumeBindingMode !== 'WaitForFirstConsumer' || annotations?.[selectedNodeAnnotation] !== undefined;
}

/** Returns the reason why a directory can't serve the claim. */
function problemOf({ volumeMode, selector, dataSource, dataSourceRef }: PersistentVolumeClaim['spec']) {
  if (volumeMode === 'Block') return 'this StorageClass provisions directories, not block devices';
  if (selector) return 'claim Selector is not supported';
  return dataSource || dataSourceRef
    ? 'this StorageClass provisions empty volumes: dataSource is not supported'
    : undefined;
}

interface Provisioning {
  readonly localVolumes: LocalVolumes;
  readonly claim: PersistentVolumeClaim;
  readonly storageClass: StorageClass;
}

async function provision(
  { client, recorder }: ControllerContext,
  { localVolumes, claim, storageClass }: Provisioning,
  signal: AbortSignal,
): Promise<void> {
  const name = `pvc-${claim.metadata.uid}`;
  const path = join(localVolumes.directory, `${name}_${claim.metadata.namespace}_${claim.metadata.name}`);
  try {
    const problem = problemOf(claim.spec);
    if (problem !== undefined) throw new Error(problem);
    await mkdir(path, { recursive: true });
    // Containers run as users of their own.
    await chmod(path, 0o777);
    await client.resource(persistentVolumes).create(volumeFor({ claim, storageClass, name, path }), { signal });
  } catch (error) {
    // The binder has not yet seen the volume.
    if (isAlreadyExists(error)) return;
    if (isUnreachable(error) || signal.aborted) throw error;
    const message = `failed to provision volume with StorageClass "${storageClass.metadata.name}": ${messageOf(error)}`;
    recorder.record(claim, { type: 'Warning', reason: 'ProvisioningFailed', message });
    throw error;
  }
  const message = `Successfully provisioned volume ${name}`;
  recorder.record(claim, { type: 'Normal', reason: 'ProvisioningSucceeded', message });
}

interface Place extends Pick<Provisioning, 'claim' | 'storageClass'> {
  readonly name: string;
  readonly path: string;
}

function volumeFor({ claim, storageClass, name, path }: Place): PersistentVolume {
  const { accessModes, resources } = claim.spec;
  const { namespace, uid, resourceVersion } = claim.metadata;
  const { apiVersion, kind } = persistentVolumeClaims;
  return {
    apiVersion: persistentVolumes.apiVersion,
    kind: persistentVolumes.kind,
    metadata: { name, annotations: { [provisionedByAnnotation]: localProvisioner }, finalizers: [finalizer] },
    spec: {
      accessModes,
      capacity: { storage: resources?.requests?.['storage'] ?? '0' },
      claimRef: { apiVersion, kind, namespace, name: claim.metadata.name, uid, resourceVersion },
      hostPath: { path, type: 'DirectoryOrCreate' },
      mountOptions: storageClass.mountOptions,
      persistentVolumeReclaimPolicy: storageClass.reclaimPolicy,
      storageClassName: storageClass.metadata.name,
    },
  };
}

interface Reclaiming {
  readonly localVolumes: LocalVolumes;
  readonly volume: PersistentVolume;
}

/** Removes the directory of a volume whose claim is gone, and then the volume. */
async function reclaim(
  context: ControllerContext,
  { localVolumes, volume }: Reclaiming,
  signal: AbortSignal,
): Promise<void> {
  const { metadata, spec, status } = volume;
  const isOurs = metadata.annotations?.[provisionedByAnnotation] === localProvisioner;
  const isDying = metadata.deletionTimestamp !== undefined;
  if (!isOurs || status?.phase === 'Bound' || (!isDying && status?.phase !== 'Released')) return;
  if (spec.persistentVolumeReclaimPolicy === 'Delete') {
    const path = spec.hostPath?.path ?? '';
    // A user who can write a volume must not be able to choose the directory that is removed.
    if (dirname(path) === localVolumes.directory) await remove(context, { localVolumes, volume, path });
    if (!isDying) await deleteVolume(context, volume, signal);
  }
  if (isDying && metadata.finalizers?.includes(finalizer) === true) {
    await release(context, { type: persistentVolumes, object: volume, finalizer }, signal);
  }
}

async function remove(
  { recorder }: ControllerContext,
  { localVolumes, volume, path }: Reclaiming & { readonly path: string },
): Promise<void> {
  try {
    await localVolumes.remove(path);
  } catch (error) {
    recorder.record(volume, { type: 'Warning', reason: 'VolumeFailedDelete', message: messageOf(error) });
    throw error;
  }
}

async function deleteVolume({ client }: ControllerContext, { metadata }: PersistentVolume, signal: AbortSignal) {
  const { name, uid = '' } = metadata;
  try {
    await client.resource(persistentVolumes).delete({ name }, { preconditions: { uid } }, { signal });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}
