/** Keeps the pods of a restored claim waiting until its data is back, or until an administrator releases the claim. */
import { shellWord } from '@flotilla/base';
import {
  type PersistentVolume,
  awaitingDataAnnotation,
  awaitsData,
  persistentVolumeClaims,
  persistentVolumes,
  sharedVolumeLabel,
  volumeDirectoryName,
} from '@flotilla/api';
import { readBackupPolicy } from './backup-record.ts';
import { getClaim } from './claim-state.ts';
import type { ClaimName, QuietContext } from './context.ts';

async function annotate({ api, signal }: QuietContext, claim: ClaimName, value: 'true' | null): Promise<void> {
  const body = { metadata: { annotations: { [awaitingDataAnnotation]: value } } };
  await api.resource(persistentVolumeClaims).patch(claim, { type: 'application/merge-patch+json', body }, { signal });
}

/** Lets the pods of a claim start. Returns false if the claim was not awaiting its data. */
export async function releaseClaim(context: QuietContext, claim: ClaimName): Promise<boolean> {
  if (!awaitsData(await getClaim(context, claim))) return false;
  await annotate(context, claim, null);
  return true;
}

/**
 * Returns true for a volume that no backup covers, and that was not excluded. Only the built-in provisioner notices
 * missing data: a `hostPath`, an NFS export or a CSI driver's disk may have been lost with the machines.
 */
function mayBeSilentlyEmpty(volume: PersistentVolume): boolean {
  const isBuiltIn = (volumeDirectoryName(volume) ?? volume.metadata.labels?.[sharedVolumeLabel]) !== undefined;
  return !isBuiltIn && readBackupPolicy(volume) !== 'exclude';
}

/** Marks the claims of a restored cluster whose pods could start without their data. Call it before any pod can start. */
export async function blockUncoveredClaims(context: QuietContext): Promise<void> {
  const { api, signal } = context;
  const { items: volumes } = await api.resource(persistentVolumes).list({ signal });
  const uids = new Set(volumes.filter(mayBeSilentlyEmpty).map(({ spec }) => spec.claimRef?.uid));
  for (const { metadata } of (await api.resource(persistentVolumeClaims).list({ signal })).items) {
    const { namespace = '', name, uid } = metadata;
    if (uids.has(uid)) await annotate(context, { namespace, name }, 'true');
  }
}

export function describeRelease({ namespace, name }: ClaimName): string {
  return `\`flotilla volume reset ${shellWord(name)} -n ${shellWord(namespace)}\` lets its pods start with whatever the volume contains`;
}
