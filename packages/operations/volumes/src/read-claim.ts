/** Reads the files of a PersistentVolumeClaim as a tar stream. Exports and backups both use this. */
import { everyNode, nodeOfVolume } from '@flotilla/api';
import { type VolumeAnswers, nameKey } from '@flotilla/api-client';
import { findVolume, getVolume, sourceNode, surveyNodes } from './claim-state.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';
import { downloadVolume } from './kubelet-calls.ts';

interface ReadOptions {
  /** Required for a claim that has a directory on every node. */
  readonly node?: string | undefined;
  /** A top-level directory to archive instead of the whole volume. It is an error if its files change meanwhile. */
  readonly subdirectory?: string | undefined;
  /** Receives what the kubelet has noticed, instead of warnings. It may throw to leave the archive incomplete. */
  readonly inspect?: (result: VolumeAnswers['read']) => void;
}

/**
 * Yields a claim's files as an uncompressed tar archive, with the file owners that pods see. Unchanged files always
 * produce the same bytes. The iteration throws unless the kubelet confirms the archive's end and its checksum. Files
 * that changed while they were read are reported as a warning.
 * @throws OperatingError `VOLUME_UNUSABLE` if the claim has no readable data, or `VOLUME_TRANSFER_FAILED` if the
 *   download fails
 */
export async function* readClaim(
  context: VolumeContext,
  claim: ClaimName,
  { node, subdirectory, inspect }: ReadOptions = {},
): AsyncGenerator<Buffer, void> {
  const volume = await getVolume(context, claim);
  const home = nodeOfVolume(volume) ?? everyNode;
  if (node !== undefined && home !== everyNode && home !== node)
    throw unusableClaimError(claim, `is on node ${home}, not on ${node}`);
  const found = await findVolume(await surveyNodes(context), volume, sourceNode(claim, volume, node));
  if (found.state !== 'present')
    throw unusableClaimError(claim, found.problem ?? `has no files yet: no pod has used it on node ${found.node}`);
  yield* downloadVolume(context, { ...found, subdirectory }, (result) => {
    const { changes, whyNotRestorable } = result;
    if (subdirectory !== undefined && changes !== '')
      throw unusableClaimError(claim, `has files in ${subdirectory} that changed while they were read`);
    if (inspect) return inspect(result);
    if (whyNotRestorable !== undefined)
      context.report(`Warning: an import will reject this archive, because ${whyNotRestorable}`);
    if (changes !== '')
      context.report(`Warning: files of claim ${nameKey(claim)} changed while they were read:\n${changes}`);
  });
}
