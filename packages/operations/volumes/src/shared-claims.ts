/**
 * Finds the claims of other Compose projects that share a claim's directory. Each of them has a separate
 * PersistentVolume with the label `sharedVolumeLabel`.
 */
import { type PersistentVolume, isTerminating, persistentVolumes, sharedVolumeLabel } from '@flotilla/api';
import { type ClaimName, type QuietContext, unusableClaimError } from './context.ts';

/** A claim of another Compose project, with its PersistentVolume, which points to the shared directory. */
export interface LinkedClaim extends ClaimName {
  readonly volume: PersistentVolume;
}

/** Returns the claims that share the directory of a volume. */
export async function listLinkedClaims(
  { api, signal }: QuietContext,
  volumeName: string,
): Promise<readonly LinkedClaim[]> {
  const labelSelector = `${sharedVolumeLabel}=${volumeName}`;
  const { items } = await api.resource(persistentVolumes).list({ labelSelector, signal });
  return items
    .filter((volume) => !isTerminating(volume) && volume.status?.phase !== 'Released')
    .map((volume) => ({
      namespace: volume.spec.claimRef?.namespace ?? '',
      name: volume.spec.claimRef?.name ?? '',
      volume,
    }));
}

/**
 * Checks that no other Compose project shares the claim's directory, before the claim is switched to a new directory.
 * @throws OperatingError `VOLUME_UNUSABLE` if the directory is shared
 */
export async function checkNotShared(context: QuietContext, claim: ClaimName, volumeName: string) {
  const users = (await listLinkedClaims(context, volumeName)).map(({ namespace }) => namespace);
  if (users.length > 0)
    throw unusableClaimError(
      claim,
      `is shared with the Compose projects ${users.join(', ')}: run \`compose down\` there first`,
    );
}
