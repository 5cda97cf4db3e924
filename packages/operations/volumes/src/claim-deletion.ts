/** Says what would follow if a PersistentVolumeClaim were deleted. */
import {
  type PersistentVolume,
  nodeOfVolume,
  persistentVolumes,
  sharedVolumeLabel,
  volumeDirectoryName,
} from '@flotilla/api';
import { isForbidden, unlessNotFound } from '@flotilla/api-client';
import { shellWord } from '@flotilla/base';
import { listClaimPods } from './claim-pods.ts';
import { getClaim, nodesWithData, surveyNodes } from './claim-state.ts';
import type { ClaimName, QuietContext } from './context.ts';
import { listLinkedClaims } from './shared-claims.ts';

const listingSilenceMs = 3_000;
const timeUnits = Object.entries({ days: 86_400_000, hours: 3_600_000, minutes: 60_000, seconds: 1_000 });

/** Returns sentences about the pods that hold the claim, its volume's reclaim policy, and the fate of its data. */
export async function describeClaimDeletion(context: QuietContext, claim: ClaimName): Promise<readonly string[]> {
  // Like Kubernetes, the protection ignores pods that have no node.
  const holders = (await listClaimPods(context, claim)).filter(({ spec }) => spec.nodeName);
  const names = holders.map(({ metadata }) => metadata.name).join(', ');
  const when =
    holders.length === 0
      ? 'No pod holds the claim, so it is deleted at once.'
      : `The claim stays Terminating while these pods hold it: ${names}. It is deleted when the last of them ends, ` +
        'for example at its next restart. A replacement pod then gets an empty volume, or waits for a new claim.';
  try {
    return [when, await describeData(context, claim)];
  } catch (error) {
    if (!isForbidden(error)) throw error;
    const policy = 'You may not read its volume. Unless its reclaim policy is Retain, the data goes with the claim.';
    return [when, `${policy} An administrator can undelete a built-in volume from the trash for a limited time.`];
  }
}

async function describeData(context: QuietContext, claim: ClaimName): Promise<string> {
  const { api, signal } = context;
  const { metadata, spec } = await getClaim(context, claim);
  const name = spec.volumeName;
  const volume = name ? await unlessNotFound(api.resource(persistentVolumes).get({ name }, { signal })) : undefined;
  if (!volume || volume.spec.claimRef?.uid !== metadata.uid) return 'It has no volume, so no data is lost.';
  if (volume.metadata.labels?.[sharedVolumeLabel] !== undefined)
    return "It only points to the directory of another Compose project's claim, whose data stays.";
  const { persistentVolumeReclaimPolicy: policy = 'Delete' } = volume.spec;
  const about = `Its volume ${name} has the reclaim policy ${policy}`;
  if (policy === 'Retain') return `${about}, so the volume and its data stay until you delete them.`;
  if (volumeDirectoryName(volume) === undefined)
    return `${about}, so its storage driver deletes the data with the claim. This cannot be undone.`;
  const sharers = (await listLinkedClaims(context, volume.metadata.name)).map(({ namespace }) => namespace);
  const sharing = sharers.length > 0 ? ` The Compose projects ${sharers.join(', ')} use the same data.` : '';
  return `${about}, so ${describeTrash(claim, await readTrashMs(context, volume))}${sharing}`;
}

/** Returns undefined if the volume's node does not say how long it keeps its trash. */
async function readTrashMs(context: QuietContext, volume: PersistentVolume): Promise<number | undefined> {
  const survey = await surveyNodes(context, listingSilenceMs);
  const [node] = nodeOfVolume(volume) === undefined ? survey.running : nodesWithData(volume, survey.nodes.values());
  const listing = await survey.listing(node ?? '');
  return typeof listing === 'string' ? undefined : listing.trashMs;
}

function describeTrash({ namespace, name }: ClaimName, trashMs: number | undefined): string {
  if (trashMs === 0)
    return 'its data is deleted with the claim, because the trash is turned off. This cannot be undone.';
  const [unit, unitMs = 1] = timeUnits.find(([, ms]) => trashMs !== undefined && trashMs >= 2 * ms) ?? [];
  const time = unit === undefined ? 'a limited time' : `${Math.floor((trashMs ?? 0) / unitMs)} ${unit}`;
  const command = `flotilla volume undelete ${shellWord(name)} -n ${shellWord(namespace)}`;
  return `its data then goes to the trash for ${time}, or less if the disk runs short. \`${command}\` brings it back.`;
}
