/** Reads the files of a PersistentVolumeClaim as a tar stream. Exports and backups both use this. */
import { everyNode, nodeOfVolume } from '@flotilla/api';
import type { VolumeAnswers } from '@flotilla/api-client';
import { listDirectoryPods } from './claim-pods.ts';
import { findVolume, getVolume, sourceNode, surveyNodes } from './claim-state.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';
import { askKubelet, downloadVolume } from './kubelet-calls.ts';

interface ReadOptions {
  /** Required for a claim that has a directory on every node. */
  readonly node?: string | undefined;
  /** A top-level directory to archive instead of the whole volume. It is an error if its files change meanwhile. */
  readonly subdirectory?: string | undefined;
  /** Receives what the kubelet has noticed, before the archive ends. It may throw to leave it incomplete. */
  readonly inspect?: (result: VolumeAnswers['read']) => void;
}

/**
 * Yields a claim's files as an uncompressed tar archive, with the file owners that pods see. The iteration throws
 * unless the kubelet confirms the archive's end and its checksum.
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
  // All nodes of a local cluster have the directory, but only the pods' own node can freeze them.
  const source =
    sourceNode(claim, volume, node) ??
    (await listDirectoryPods(context, claim)).find(({ status }) => status?.phase === 'Running')?.spec.nodeName;
  const found = await findVolume(await surveyNodes(context), volume, source);
  if (found.state !== 'present')
    throw unusableClaimError(claim, found.problem ?? `has no files yet: no pod has used it on node ${found.node}`);
  yield* downloadVolume(context, { ...found, subdirectory }, (result) => {
    if (subdirectory !== undefined && result.changes !== '')
      throw unusableClaimError(claim, `has files in ${subdirectory} that changed while they were read`);
    inspect?.(result);
  });
}

/** Returns a text that changes whenever a file of the claim does. */
export async function readFingerprint(
  context: VolumeContext,
  claim: ClaimName & Pick<ReadOptions, 'node'>,
): Promise<string> {
  const { node, directory } = await findVolume(await surveyNodes(context), await getVolume(context, claim), claim.node);
  return (await askKubelet(context, { node, operation: 'fingerprint', query: { directory } })).fingerprint;
}
