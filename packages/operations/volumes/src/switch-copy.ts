/**
 * Switches a volume to a new copy of its data, while the caller has a hold (an exclusive lock) on it. This is the last
 * step of import, restore, reset and move.
 *
 * The data is written to a new directory whose name is never reused. A single update of the PersistentVolume then
 * switches to that directory and releases the hold. Pods mount the old directory before that update and the new one
 * after it, so an interruption always leaves one complete copy in use. The old directory is trashed last. If that
 * fails, it stays on disk but is never mounted again.
 */
import { randomBytes } from 'node:crypto';
import {
  type Annotation,
  type PersistentVolume,
  directoriesAnnotation,
  directoryOnNode,
  encodeTrashRecord,
  everyNode,
  isReclaimable,
  movedFromAnnotation,
  nodeOfVolume,
  placeOnNode,
  recordedDirectories,
  volumeDirectoryName,
  withAnnotations,
} from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { changeVolume } from './change-volume.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';
import type { Hold } from './hold-claim.ts';
import { type Copy, type Upload, askKubelet, uploadVolume } from './kubelet-calls.ts';

/**
 * The PersistentVolume annotation that records, as `NODE/DIRECTORY`, the old copy of the data after the volume was
 * switched to a new copy. It is removed once the old copy has been deleted.
 */
const replacedAnnotation = 'flotilla.dev/volume-replaced-copy' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
const cleanupTimeoutMs = 20_000;
const progressMs = 5_000;

export interface Switch {
  /** An archive, or a directory on `node` that no volume uses. */
  readonly source: Pick<Upload, 'archive' | 'original'> | Pick<Copy, 'directory'>;
  readonly claim: ClaimName;
  /** The node that gets the data. */
  readonly node: string;
  /**
   * The old copy of the volume's data, to be deleted once the claim has switched to the new copy. Undefined if that
   * copy is missing or is on a removed node; it is then kept in case its disk or node comes back.
   */
  readonly replaced: Copy | undefined;
  /** If true, an archive that contains no files is rejected. */
  readonly needsFiles: boolean;
  /** If true, the volume is switched even if some extended attributes or ACLs could not be set. */
  readonly dropAttributes?: boolean | undefined;
}

/** Returns the PersistentVolume updated to point to `copy`. */
function switchedTo(volume: PersistentVolume, copy: Copy, replaced: Copy | undefined): PersistentVolume {
  const { metadata, spec } = volume;
  const home = nodeOfVolume(volume);
  const record = (kept: Iterable<readonly [string, string]>) => ({
    [directoriesAnnotation]: JSON.stringify(Object.fromEntries([...kept, [copy.node, copy.directory]])),
  });
  const inNewDirectory = <Source extends { readonly path: string }>(source: Source | undefined): Source | undefined =>
    source && { ...source, path: source.path.slice(0, -(volumeDirectoryName(volume) ?? '').length) + copy.directory };
  const note = { [replacedAnnotation]: replaced && `${replaced.node}/${replaced.directory}` };
  if (home === undefined)
    return withAnnotations({ ...volume, spec: { ...spec, hostPath: inNewDirectory(spec.hostPath) } }, note);
  if (home === everyNode) return withAnnotations(volume, { ...note, ...record(recordedDirectories(volume) ?? []) });
  const { labels, nodeAffinity } = placeOnNode(copy.node);
  const moved = {
    ...volume,
    metadata: { ...metadata, labels: { ...metadata.labels, ...labels } },
    spec: { ...spec, local: inNewDirectory(spec.local), nodeAffinity },
  };
  return withAnnotations(moved, { ...note, ...record([]), ...(home !== copy.node && { [movedFromAnnotation]: home }) });
}

function lostAttributesError(claim: ClaimName, node: string, messages: string): OperatingError {
  return unusableClaimError(
    claim,
    `is unchanged, because node ${node} can't store some extended attributes or ACLs of the files. ` +
      'Choose another node, or do without them: add --drop-attributes to ' +
      `\`flotilla volume restore\` or \`flotilla volume import\`.\n${messages}`,
  );
}

/**
 * Uploads the archive to a new directory and switches the volume to it. Errors from `uploadVolume` and `Hold.commit`
 * are rethrown, and mean that the volume is unchanged.
 * @throws OperatingError `VOLUME_UNCERTAIN` if it is unknown whether the switch took effect
 */
export async function switchCopy(
  hold: Hold,
  { claim, node, source, replaced, needsFiles, dropAttributes = false }: Switch,
): Promise<void> {
  const { context, volume } = hold;
  // Truncate the directory name, because a file name can have at most 255 bytes.
  const directory = `${volume.metadata.name}_${randomBytes(6).toString('hex')}_${claim.namespace}_${claim.name}`.slice(
    0,
    255,
  );
  const copy = { node, directory };
  const isApplied = (current: PersistentVolume): boolean => directoryOnNode(current, node)?.name === directory;
  const apply = (current: PersistentVolume): PersistentVolume => {
    if (isReclaimable(current)) throw unusableClaimError(claim, 'has been deleted');
    return switchedTo(current, copy, replaced);
  };
  let mayBeApplied = false;
  try {
    if ('directory' in source) {
      await askKubelet(context, { node, operation: 'recover', query: { source: source.directory, directory } });
    } else {
      const { hasFiles, lostAttributes } = await uploadVolume(context, {
        ...copy,
        ...source,
        archive: withProgress(context, source.archive),
      });
      if (needsFiles && !hasFiles) throw unusableClaimError(claim, 'has files, and the archive has none');
      if (lostAttributes && !dropAttributes) throw lostAttributesError(claim, node, lostAttributes);
      if (lostAttributes)
        context.report(`Warning: some extended attributes or ACLs could not be set:\n${lostAttributes}`);
    }
    mayBeApplied = true;
    await hold.commit({ apply, isApplied });
  } catch (error) {
    const after = await hold.release();
    if (after && isApplied(after)) return;
    if (!after && mayBeApplied) {
      const text = `it is not known whether claim ${nameKey(claim)} has switched to its new copy, so both are kept: see \`flotilla volume list\``;
      throw new OperatingError('VOLUME_UNCERTAIN', `${text} (${errorMessageOf(error)})`, { cause: error });
    }
    // A recovered directory is the only copy of its files. It stays, and is listed as unreferenced.
    if ('directory' in source) throw error;
    const cleanup = { ...context, signal: timeoutSignal(cleanupTimeoutMs) };
    await askKubelet(cleanup, { node, operation: 'remove', query: { directory } }).catch((failure: unknown) =>
      context.report(`Warning: the new copy, which is not in use, could not be deleted (${errorMessageOf(failure)})`),
    );
    throw error;
  }
}

/**
 * Returns the copy of the data that the volume used before it was last switched to a new directory, or undefined if
 * that copy has already been deleted.
 */
export function replacedCopy({ metadata }: PersistentVolume): Copy | undefined {
  const [node, directory] = metadata.annotations?.[replacedAnnotation]?.split('/') ?? [];
  return node !== undefined && directory?.startsWith(`${metadata.name}_`) === true ? { node, directory } : undefined;
}

/**
 * Trashes the old copy of a volume's data after the volume was switched to a new copy. It also removes the annotation
 * that records the old copy.
 * @throws OperatingError `VOLUME_TRANSFER_FAILED` if the kubelet fails to delete it
 */
export async function trashReplacedCopy(
  context: VolumeContext,
  volume: PersistentVolume,
  { node, directory }: Copy,
): Promise<void> {
  const body = Buffer.from(encodeTrashRecord(volume, 'replaced'));
  await askKubelet(context, { node, operation: 'discard', query: { directory }, body });
  await changeVolume(context, volume.metadata.name, (current) =>
    replacedCopy(current)?.directory === directory
      ? withAnnotations(current, { [replacedAnnotation]: undefined })
      : undefined,
  );
}

export async function* withProgress(
  { clock, report }: VolumeContext,
  chunks: Upload['archive'],
): AsyncGenerator<Uint8Array, void> {
  let [bytes, reportedMs] = [0, clock.monotonicMs()];
  for await (const chunk of chunks) {
    yield chunk;
    bytes += chunk.length;
    if (clock.monotonicMs() - reportedMs < progressMs) continue;
    reportedMs = clock.monotonicMs();
    report(`copied ${Math.round(bytes / 1e6)} MB`);
  }
}
