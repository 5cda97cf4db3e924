/** Claims whose directory other Compose projects use too, through PersistentVolumes of their own (`sharedVolumeLabel`). */
import { isTerminating, persistentVolumes, sharedVolumeLabel } from '@flotilla/api';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';

/**
 * Refuses to give a claim another directory while others point to its present one.
 * @throws OperatingError `VOLUME_UNUSABLE`
 */
export async function checkNotShared({ api, signal }: VolumeContext, claim: ClaimName, volumeName: string) {
  const labelSelector = `${sharedVolumeLabel}=${volumeName}`;
  const { items } = await api.resource(persistentVolumes).list({ labelSelector, signal });
  const users = items
    .filter((link) => !isTerminating(link) && link.status?.phase !== 'Released')
    .map(({ spec }) => spec.claimRef?.namespace);
  if (users.length > 0)
    throw unusableClaimError(
      claim,
      `is shared with the Compose projects ${users.join(', ')}: run \`compose down\` there first`,
    );
}
