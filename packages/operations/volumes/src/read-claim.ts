/** Reads the files of a PersistentVolumeClaim as a tar stream. Exports and backups both use this. */
import { everyNode, nodeOfVolume } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { findVolume, getVolume, sourceNode, surveyNodes } from './claim-state.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';
import { downloadVolume } from './kubelet-calls.ts';

/**
 * Yields a claim's files as an uncompressed tar archive, with the file owners that pods see. Unchanged files always
 * produce the same bytes. The iteration throws unless the kubelet confirms the archive's end and its checksum. Files
 * that changed while they were read are reported as a warning.
 * @param node required for a claim that has a directory on every node
 * @param subdirectory a top-level directory of the volume to archive instead of the whole volume. It is an error if its
 *   files change while they are read.
 * @throws OperatingError `VOLUME_UNUSABLE` if the claim has no readable data, or `VOLUME_TRANSFER_FAILED` if the
 *   download fails
 */
export async function* readClaim(
  context: VolumeContext,
  claim: ClaimName,
  { node, subdirectory }: { readonly node?: string | undefined; readonly subdirectory?: string | undefined } = {},
): AsyncGenerator<Buffer, void> {
  const volume = await getVolume(context, claim);
  const home = nodeOfVolume(volume) ?? everyNode;
  if (node !== undefined && home !== everyNode && home !== node)
    throw unusableClaimError(claim, `is on node ${home}, not on ${node}`);
  const found = await findVolume(await surveyNodes(context), volume, sourceNode(claim, volume, node));
  if (found.state !== 'present')
    throw unusableClaimError(claim, found.problem ?? `has no files yet: no pod has used it on node ${found.node}`);
  yield* downloadVolume(context, { ...found, subdirectory }, (changes) => {
    if (subdirectory !== undefined)
      throw unusableClaimError(claim, `has files in ${subdirectory} that changed while they were read`);
    context.report(`Warning: files of claim ${nameKey(claim)} changed while they were read:\n${changes}`);
  });
}
