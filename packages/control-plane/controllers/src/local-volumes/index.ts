/**
 * The built-in volume provisioner. It creates a directory for each PersistentVolumeClaim (see `places.ts`), and trashes
 * the directory with the claim unless the StorageClass has the `Retain` policy. The requested size is not enforced.
 * While the `storage` add-on is disabled, no volumes are created.
 */
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  type StorageClass,
  addonProblem,
  addonSettings,
  claimMetadataAnnotation,
  configMaps,
  encodeClaimMetadata,
  everyNode,
  isBound,
  isReclaimable,
  localProvisioner,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  provisionedByAnnotation,
  provisionerFinalizer as finalizer,
  selectedNodeAnnotation,
  sharedVolumeLabel,
  storageClassNameOf,
  storageClasses,
  volumeNodeLabel,
} from '@flotilla/api';
import { isAlreadyExists, isUnreachable, keyOf, nameKey, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { Index } from '../caches/caches.ts';
import { readLive } from '../caches/live-read.ts';
import { type ControllerContext, type ControllerDefinition, nothingToDo } from '../framework/controller.ts';
import { removeFinalizer } from '../ownership/finalizer.ts';
import { type VolumeLocation, type VolumePlace, hostnameOf, selectedNode, sharedMachine } from './places.ts';
import { withSharingPolicy } from './sharing.ts';
import { registerUpkeep } from './upkeep.ts';

const reclaimableByNode: Index<PersistentVolume> = {
  name: 'node of a reclaimable volume',
  valuesOf: (volume) => (isReclaimable(volume) ? [volume.metadata.labels?.[volumeNodeLabel] ?? ''] : []),
};

export const localVolumeProvisioner: ControllerDefinition = {
  name: 'local-volume-provisioner',
  serviceAccount: 'persistent-volume-binder',
  workers: 2,
  reads: [persistentVolumeClaims, persistentVolumes, storageClasses, nodes, configMaps, pods],
  register(context) {
    const { caches, enqueueOn, settings } = context;
    const { localVolumes } = settings;
    if (!localVolumes) return nothingToDo;
    const place = localVolumes === 'nodes' ? selectedNode(caches) : sharedMachine(localVolumes);
    enqueueOn(nodes, (node) =>
      [hostnameOf(node), everyNode]
        .flatMap((name) => caches.of(persistentVolumes).find(reclaimableByNode, name))
        .map((volume) => `volume ${keyOf(volume)}`),
    );
    enqueueOn(persistentVolumeClaims, (claim) => [`claim ${keyOf(claim)}`]);
    enqueueOn(persistentVolumes, ({ metadata: { name, labels } }) =>
      [name, labels?.[sharedVolumeLabel] ?? []].flat().map((one) => `volume ${one}`),
    );
    enqueueOn(storageClasses, ({ metadata }, change) =>
      change === 'added'
        ? caches
            .of(persistentVolumeClaims)
            .list()
            .filter((claim) => storageClassNameOf(claim) === metadata.name)
            .map((claim) => `claim ${keyOf(claim)}`)
        : [],
    );
    enqueueOn(configMaps, (map) =>
      keyOf(map) === nameKey(addonSettings)
        ? caches
            .of(persistentVolumeClaims)
            .list()
            .map((claim) => `claim ${keyOf(claim)}`)
        : [],
    );
    const maintain = registerUpkeep(context, (name) => `volume ${name}`);
    return async (key, signal) => {
      const [sort, name = ''] = key.split(' ');
      if (sort === 'claim') {
        const claim = caches.of(persistentVolumeClaims).get(name);
        const storageClass = claim && caches.of(storageClasses).get(storageClassNameOf(claim));
        if (storageClass && isWanted(claim, storageClass)) {
          await provision(context, { place, claim, storageClass }, signal);
        }
      } else {
        const volume = caches.of(persistentVolumes).get(name);
        const changed = volume && withSharingPolicy(context, volume);
        if (changed) return void (await context.client.resource(persistentVolumes).update(changed, { signal }));
        await maintain(name, signal);
        if (volume) await reclaim(context, { place, volume }, signal);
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

/** Returns the reason why the claim cannot be provisioned as a local directory, or undefined if it can. */
function problemOf({ volumeMode, selector, dataSource, dataSourceRef }: PersistentVolumeClaim['spec']) {
  if (volumeMode === 'Block') return 'this StorageClass provisions directories, not block devices';
  if (selector) return 'claim Selector is not supported';
  return dataSource || dataSourceRef
    ? 'this StorageClass provisions empty volumes: dataSource is not supported'
    : undefined;
}

interface Provisioning {
  readonly place: VolumePlace;
  readonly claim: PersistentVolumeClaim;
  readonly storageClass: StorageClass;
}

async function provision(
  { caches, client, recorder }: ControllerContext,
  { place, claim, storageClass }: Provisioning,
  signal: AbortSignal,
): Promise<void> {
  const disabled = addonProblem({ name: 'storage' }, caches.of(configMaps).get(nameKey(addonSettings)));
  if (disabled !== undefined)
    return recorder.record(claim, { type: 'Warning', reason: 'ProvisioningFailed', message: disabled });
  const name = `pvc-${claim.metadata.uid}`;
  // Don't provision the claim twice. On a slow disk, a second attempt could end after the volume has been deleted, and
  // would then create it again. The API server is asked because the cache may not show a new volume yet.
  if (await readLive(client.resource(persistentVolumes), { name }, signal)) return;
  try {
    const problem = problemOf(claim.spec);
    if (problem !== undefined) throw new Error(problem);
    // The directory name is truncated because a file name can have at most 255 bytes.
    const location = await place.create(
      claim,
      `${name}_${claim.metadata.namespace}_${claim.metadata.name}`.slice(0, 255),
    );
    await client.resource(persistentVolumes).create(volumeFor({ claim, storageClass, name, ...location }), { signal });
  } catch (error) {
    // AlreadyExists means that an earlier request, whose response was lost, has created the volume in the meantime.
    if (isAlreadyExists(error)) return;
    if (isUnreachable(error) || signal.aborted) throw error;
    const message = `failed to provision volume with StorageClass "${storageClass.metadata.name}": ${errorMessageOf(error)}`;
    recorder.record(claim, { type: 'Warning', reason: 'ProvisioningFailed', message });
    throw error;
  }
  const message = `Successfully provisioned volume ${name}`;
  recorder.record(claim, { type: 'Normal', reason: 'ProvisioningSucceeded', message });
}

interface NewVolume extends Pick<Provisioning, 'claim' | 'storageClass'>, VolumeLocation {
  readonly name: string;
}

function volumeFor({ claim, storageClass, name, labels, annotations, source }: NewVolume): PersistentVolume {
  const { accessModes, resources } = claim.spec;
  const { namespace, uid, resourceVersion } = claim.metadata;
  const { apiVersion, kind } = persistentVolumeClaims;
  const claimMetadata = encodeClaimMetadata(claim);
  return {
    apiVersion: persistentVolumes.apiVersion,
    kind: persistentVolumes.kind,
    metadata: {
      name,
      labels,
      annotations: {
        ...annotations,
        [provisionedByAnnotation]: localProvisioner,
        ...(claimMetadata !== undefined && { [claimMetadataAnnotation]: claimMetadata }),
      },
      finalizers: [finalizer],
    },
    spec: {
      accessModes,
      capacity: { storage: resources?.requests?.['storage'] ?? '0' },
      claimRef: { apiVersion, kind, namespace, name: claim.metadata.name, uid, resourceVersion },
      ...source,
      mountOptions: storageClass.mountOptions,
      persistentVolumeReclaimPolicy: storageClass.reclaimPolicy,
      storageClassName: storageClass.metadata.name,
    },
  };
}

interface Reclaiming {
  readonly place: VolumePlace;
  readonly volume: PersistentVolume;
}

/**
 * Reclaims a volume whose claim was deleted. With the `Delete` policy, it removes the directory and then the
 * PersistentVolume.
 */
async function reclaim(context: ControllerContext, { place, volume }: Reclaiming, signal: AbortSignal): Promise<void> {
  if (!isReclaimable(volume)) return;
  const { metadata, spec } = volume;
  const isDying = metadata.deletionTimestamp !== undefined;
  if (spec.persistentVolumeReclaimPolicy === 'Delete') {
    if (!(await remove(context, { place, volume }))) return;
    if (!isDying) await deleteVolume(context, volume, signal);
  }
  if (isDying && metadata.finalizers?.includes(finalizer) === true) {
    await removeFinalizer(context, { type: persistentVolumes, object: volume, finalizer }, signal);
  }
}

async function remove({ recorder }: ControllerContext, { place, volume }: Reclaiming): Promise<boolean> {
  try {
    return await place.remove(volume);
  } catch (error) {
    recorder.record(volume, { type: 'Warning', reason: 'VolumeFailedDelete', message: errorMessageOf(error) });
    throw error;
  }
}

async function deleteVolume({ client }: ControllerContext, { metadata }: PersistentVolume, signal: AbortSignal) {
  const { name, uid = '' } = metadata;
  await unlessNotFound(client.resource(persistentVolumes).delete({ name }, { preconditions: { uid } }, { signal }));
}
