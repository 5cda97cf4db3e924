/**
 * Binds one PersistentVolumeClaim: finds a volume for it, and writes the binding first to the volume and then to the
 * claim. Both writes are idempotent, so if the controller crashes between them, the next leader completes the binding.
 * If no volume matches, an annotation on the claim requests a new one from the provisioner.
 */
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  type StorageClass,
  bindCompletedAnnotation,
  boundByControllerAnnotation,
  deepEqual,
  isBound,
  isFinished,
  isReservedFor,
  matchingVolume,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  selectedNodeAnnotation,
  storageClassNameOf,
  storageClasses,
  volumeMismatch,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';
import { byClaim } from '../volume-protection/claims-of-pod.ts';

const provisionerAnnotations = [
  'volume.beta.kubernetes.io/storage-provisioner',
  'volume.kubernetes.io/storage-provisioner',
];
const noProvisioner = 'kubernetes.io/no-provisioner';

export async function bindClaim(
  context: ControllerContext,
  claim: PersistentVolumeClaim,
  signal: AbortSignal,
): Promise<void> {
  if (claim.metadata.deletionTimestamp !== undefined) return;
  const { caches, recorder } = context;
  const named = claim.spec.volumeName ?? '';
  const volume = named === '' ? undefined : caches.of(persistentVolumes).get(named);
  const isFree = volume !== undefined && volume.spec.claimRef === undefined;
  if (isBound(claim)) {
    // If the volume of a bound claim has lost its `claimRef`, restore the binding before another claim can bind to the
    // volume and get its data.
    if (volume && (isFree || isReservedFor(volume, claim))) return await bind(context, { claim, volume }, signal);
    const [reason, message] = volume
      ? ['ClaimMisbound', 'Two claims are bound to the same volume, this one is bound incorrectly']
      : ['ClaimLost', 'Bound claim has lost its PersistentVolume. Data on the volume is lost!'];
    if (claim.status?.phase !== 'Lost') recorder.record(claim, { type: 'Warning', reason, message });
    return await writePhase(context, claim, lost, signal);
  }
  if (named !== '') {
    const mismatch = isFree ? volumeMismatch(volume, claim) : undefined;
    if (mismatch !== undefined) {
      const message = `Cannot bind to requested volume "${named}": ${mismatch}`;
      recorder.record(claim, { type: 'Warning', reason: 'VolumeMismatch', message });
    } else if (volume && (isFree || isReservedFor(volume, claim)))
      return await bind(context, { claim, volume }, signal);
    return await writePhase(context, claim, { phase: 'Pending' }, signal);
  }
  const storageClass = caches.of(storageClasses).get(storageClassNameOf(claim));
  const all = caches.of(persistentVolumes).list();
  const reserved = all.find((one) => isReservedFor(one, claim));
  const waits = storageClass?.volumeBindingMode === 'WaitForFirstConsumer';
  // With WaitForFirstConsumer, the binder does not pick a volume. Once the scheduler has chosen the pod's node, it
  // either reserves a volume or annotates the claim with that node.
  const found = reserved ?? (waits ? undefined : matchingVolume(claim, all));
  if (found) return await bind(context, { claim, volume: found }, signal);
  await writePhase(context, claim, { phase: 'Pending' }, signal);
  await ask(context, { claim, storageClass, waits }, signal);
}

export const awaitsNode = (pod: Pod): boolean => !pod.spec.nodeName && !isFinished(pod);

interface Wish {
  readonly claim: PersistentVolumeClaim;
  readonly storageClass: StorageClass | undefined;
  readonly waits: boolean;
}

async function ask(
  { caches, client, recorder }: ControllerContext,
  { claim, storageClass, waits }: Wish,
  signal: AbortSignal,
): Promise<void> {
  const tell = (reason: string, message: string, type: 'Normal' | 'Warning' = 'Normal'): void =>
    recorder.record(claim, { type, reason, message });
  if (waits && claim.metadata.annotations?.[selectedNodeAnnotation] === undefined) {
    const names = caches
      .of(pods)
      .find(byClaim, keyOf(claim))
      .filter(awaitsNode)
      .map(({ metadata }) => metadata.name);
    const waiting = `pod${names.length > 1 ? 's' : ''} ${names.sort().join(',')}`;
    if (names.length > 0) return tell('WaitForPodScheduled', `waiting for ${waiting} to be scheduled`);
    return tell('WaitForFirstConsumer', 'waiting for first consumer to be created before binding');
  }
  const name = storageClassNameOf(claim);
  if (name === '') {
    return tell('FailedBinding', 'no persistent volumes available for this claim and no storage class is set');
  }
  if (!storageClass) return tell('ProvisioningFailed', `storageclass.storage.k8s.io "${name}" not found`, 'Warning');
  const { provisioner } = storageClass;
  if (provisioner === noProvisioner) {
    const message = `storageclass.storage.k8s.io "${name}" has no provisioner, and no volume fits`;
    return tell('ProvisioningFailed', message, 'Warning');
  }
  if (provisionerAnnotations.some((key) => claim.metadata.annotations?.[key] !== provisioner)) {
    const annotations = Object.fromEntries(provisionerAnnotations.map((key) => [key, provisioner]));
    const metadata = { ...claim.metadata, annotations: { ...claim.metadata.annotations, ...annotations } };
    await client.resource(persistentVolumeClaims).update({ ...claim, metadata }, { signal });
  }
  const who = `Waiting for a volume to be created either by the external provisioner '${provisioner}' or manually by the system administrator.`;
  const hint = 'If volume creation is delayed, please verify that the provisioner is running and correctly registered.';
  tell('ExternalProvisioning', `${who} ${hint}`);
}

interface Pair {
  readonly claim: PersistentVolumeClaim;
  readonly volume: PersistentVolume;
}

async function bind(context: ControllerContext, { claim, volume }: Pair, signal: AbortSignal): Promise<void> {
  const { client } = context;
  const reservedVolume = await reserve(context, { claim, volume }, signal);
  if (reservedVolume.status?.phase !== 'Bound') {
    const bound = { ...reservedVolume, status: { ...reservedVolume.status, phase: 'Bound' } };
    await client.resource(persistentVolumes).updateStatus(bound, { signal });
  }
  let current = claim;
  if (!isBound(claim)) {
    const annotations = {
      ...claim.metadata.annotations,
      [bindCompletedAnnotation]: 'yes',
      ...((claim.spec.volumeName ?? '') === '' && { [boundByControllerAnnotation]: 'yes' }),
    };
    const spec = { ...claim.spec, volumeName: volume.metadata.name };
    const bound = { ...claim, metadata: { ...claim.metadata, annotations }, spec };
    current = await client.resource(persistentVolumeClaims).update(bound, { signal });
  }
  const { accessModes } = volume.spec;
  // Keep the capacity of a claim that is already Bound. After a resize, the volume's resizer updates it, but only once
  // the file system has been expanded too.
  const { capacity } = current.status?.phase === 'Bound' ? current.status : volume.spec;
  // The resizer also updates the VolumeAttributesClass of a Bound claim.
  const { volumeAttributesClassName: name } = volume.spec;
  const attributes = current.status?.phase !== 'Bound' &&
    name !== undefined && { currentVolumeAttributesClassName: name };
  await writePhase(context, current, { phase: 'Bound', accessModes, capacity, ...attributes }, signal);
}

/** Sets the volume's `claimRef` to the claim, so that no other claim can bind to the volume. */
async function reserve(
  { client }: ControllerContext,
  { claim, volume }: Pair,
  signal: AbortSignal,
): Promise<PersistentVolume> {
  const { namespace, name, uid, resourceVersion } = claim.metadata;
  const { claimRef } = volume.spec;
  if (claimRef?.uid === uid) return volume;
  const reference = { kind: 'PersistentVolumeClaim', apiVersion: 'v1', namespace, name, uid, resourceVersion };
  const annotations = { ...volume.metadata.annotations, ...(!claimRef && { [boundByControllerAnnotation]: 'yes' }) };
  const reserved = {
    ...volume,
    metadata: { ...volume.metadata, annotations },
    spec: { ...volume.spec, claimRef: reference },
  };
  return await client.resource(persistentVolumes).update(reserved, { signal });
}

type Phase = Pick<
  NonNullable<PersistentVolumeClaim['status']>,
  'phase' | 'accessModes' | 'capacity' | 'currentVolumeAttributesClassName'
>;

const lost: Phase = {
  phase: 'Lost',
  accessModes: undefined,
  capacity: undefined,
  currentVolumeAttributesClassName: undefined,
};

async function writePhase(
  { client }: ControllerContext,
  claim: PersistentVolumeClaim,
  phase: Phase,
  signal: AbortSignal,
): Promise<void> {
  const status = { ...claim.status, ...phase };
  if (deepEqual(status, claim.status)) return;
  await client.resource(persistentVolumeClaims).updateStatus({ ...claim, status }, { signal });
}
