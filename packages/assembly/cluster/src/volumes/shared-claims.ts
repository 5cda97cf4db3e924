/** Claims whose directory other Compose projects use too, through PersistentVolumes of their own (`sharedVolumeLabel`). */
import { type PersistentVolume, isTerminating, persistentVolumes, sharedVolumeLabel } from '@flotilla/api';
import { type ClaimName, type QuietContext, unusableClaimError } from './context.ts';

/** Another project's claim, with the volume that leads it to the shared directory. */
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
 * Refuses to give a claim another directory while others point to its present one.
 * @throws OperatingError `VOLUME_UNUSABLE`
 */
export async function checkNotShared(context: QuietContext, claim: ClaimName, volumeName: string) {
  const users = (await listLinkedClaims(context, volumeName)).map(({ namespace }) => namespace);
  if (users.length > 0)
    throw unusableClaimError(
      claim,
      `is shared with the Compose projects ${users.join(', ')}: run \`compose down\` there first`,
    );
}
