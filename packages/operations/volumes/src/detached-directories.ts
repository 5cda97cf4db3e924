/** Lists and purges detached directories: those in the trash, and those that no PersistentVolume refers to. */
import { createHash } from 'node:crypto';
import {
  type PersistentVolume,
  type TrashRecord,
  claimOfDirectory,
  directoryOnNode,
  everyNode,
  nodeOfVolume,
  persistentVolumeClaims,
  persistentVolumes,
  readHold,
} from '@flotilla/api';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type Survey, keepsVolumes, nodesWithDisks, surveyNodes } from './claim-state.ts';
import type { ClaimName, QuietContext, VolumeContext } from './context.ts';
import { type Copy, askKubelet } from './kubelet-calls.ts';

export interface DetachedDirectory extends Copy {
  /** A short ID for commands. */
  readonly id: string;
  readonly state: TrashRecord['reason'] | 'unreferenced';
  /** The claim that had the files. Undefined for a directory that Flotilla did not create. */
  readonly claim: ClaimName | undefined;
  /** True in a local cluster, where `node` is any of the nodes. */
  readonly isShared: boolean;
  readonly path: string;
  /** Set for the trash, in milliseconds since the epoch. An unreferenced directory never expires. */
  readonly trashedAtMs?: number;
  readonly expiresAtMs?: number;
  readonly record?: TrashRecord | undefined;
  readonly usedBytes?: number | undefined;
}

function describeDirectory(survey: Survey, root: string, { node, directory }: Copy): DetachedDirectory {
  const isShared = ![...survey.nodes.values()].some(keepsVolumes);
  const id = createHash('sha256')
    .update(`${isShared ? '' : node}/${directory}`)
    .digest('hex')
    .slice(0, 8);
  return {
    id,
    state: 'unreferenced',
    claim: claimOfDirectory(directory),
    node,
    isShared,
    directory,
    path: `${root}/${directory}`,
  };
}

function refersTo(volume: PersistentVolume, { node, directory }: Copy): boolean {
  const own = directoryOnNode(volume, node);
  if (!own) return (volume.spec.hostPath ?? volume.spec.local)?.path.split(/[/\\]/).includes(directory) === true;
  // The holder of a volume may be about to switch it to a new directory.
  if (readHold(volume) && directory.startsWith(`${volume.metadata.name}_`)) return true;
  return own.name === directory && [undefined, everyNode, node].includes(nodeOfVolume(volume));
}

/** Lists the directories outside the trash that no PersistentVolume refers to, on the nodes that respond. */
export async function listUnreferenced(
  { api, signal }: QuietContext,
  survey: Survey,
): Promise<readonly DetachedDirectory[]> {
  const onNode = async (node: string): Promise<readonly DetachedDirectory[]> => {
    const listing = await survey.listing(node);
    return typeof listing === 'string'
      ? []
      : listing.directories.map((directory) => describeDirectory(survey, listing.path, { node, directory }));
  };
  const all = (await Promise.all((await nodesWithDisks(survey)).map(onNode))).flat();
  if (all.length === 0) return [];
  // A local cluster creates the directory, then the volume, and then binds the claim. In this order of reads, a new
  // directory always has an unbound claim or a volume.
  const { items: claims } = await api.resource(persistentVolumeClaims).list({ signal });
  const { items: volumes } = await api.resource(persistentVolumes).list({ signal });
  const isNew = ({ directory, isShared }: DetachedDirectory): boolean =>
    isShared && claims.some(({ metadata, spec }) => !spec.volumeName && directory.startsWith(`pvc-${metadata.uid}_`));
  return all.filter((one) => !isNew(one) && !volumes.some((volume) => refersTo(volume, one)));
}

/**
 * Lists the trash and the unreferenced directories, and reports the nodes that could not be asked.
 * @param options.measures selects the directories that get `usedBytes`. Default: none.
 */
export async function listDetached(
  context: VolumeContext,
  { measures = () => false }: { readonly measures?: (directory: DetachedDirectory) => boolean } = {},
): Promise<readonly DetachedDirectory[]> {
  const survey = await surveyNodes(context);
  const keepers = [...survey.nodes.values()].filter(keepsVolumes).map(({ metadata }) => metadata.name);
  const trash = await Promise.all(
    (keepers.length > 0 ? keepers : await nodesWithDisks(survey)).map((node) => listTrash(context, survey, node)),
  );
  const result: DetachedDirectory[] = [];
  for (const one of [...trash.flat(), ...(await listUnreferenced(context, survey))])
    result.push(one.claim && measures(one) ? { ...one, usedBytes: await measure(context, one) } : one);
  return result;
}

export async function listTrash(
  context: VolumeContext,
  survey: Survey,
  node: string,
): Promise<readonly DetachedDirectory[]> {
  const listing = await survey.listing(node);
  if (typeof listing === 'string') {
    context.report(`Warning: the trash of node ${node} can't be listed: ${listing}`);
    return [];
  }
  const { entries } = await askKubelet(context, { node, operation: 'trash' });
  return entries.map((entry) => {
    const found = describeDirectory(survey, listing.path, { node, directory: entry.directory });
    const { namespace, name } = entry.record?.spec.claimRef ?? {};
    return {
      ...found,
      ...entry,
      state: entry.record?.reason ?? 'deleted',
      claim: namespace && name ? { namespace, name } : found.claim,
    };
  });
}

async function measure(
  context: VolumeContext,
  { node, directory, path }: DetachedDirectory,
): Promise<number | undefined> {
  try {
    return (await askKubelet(context, { node, operation: 'measure', query: { directory } })).bytes;
  } catch (error) {
    context.signal.throwIfAborted();
    context.report(`Warning: ${path} can't be measured: ${errorMessageOf(error)}`);
    return undefined;
  }
}

/**
 * Deletes detached directories for good.
 * @throws OperatingError `VOLUME_UNUSABLE`, before anything is deleted, if an ID belongs to no former volume
 */
export async function purgeDetached(
  context: VolumeContext,
  ids: readonly string[],
  confirm: (chosen: readonly DetachedDirectory[]) => Promise<void>,
): Promise<void> {
  const all = await listDetached(context);
  const chosen = ids.map((id) => {
    const found = all.find((one) => one.id === id);
    if (found?.claim) return found;
    const text = found
      ? `${found.path} was never a volume: remove it yourself`
      : `no directory has the ID ${id}: see \`flotilla volume list -A\``;
    throw new OperatingError('VOLUME_UNUSABLE', text);
  });
  await confirm(chosen);
  for (const { node, directory, id } of chosen) {
    await askKubelet(context, { node, operation: 'remove', query: { directory } });
    context.report(`purged ${id}`);
  }
}
