/** Applies the files and settings of a container to its image, as `docker commit` does. */
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { assert } from '@flotilla/base';
import { formatOwner } from '../../layers/recorded-owners.ts';
import { blockBytes, blockPadding, formatHeader, withOwner } from '../../layers/tar.ts';
import { type Listing, entriesOf } from '../files/archives.ts';
import { formatWhiteout } from '../files/changes.ts';
import { type FileNode, checkName, nodeAt, toLatin1, walkTree } from '../files/tree.ts';
import type { BuildCache } from './cache.ts';
import { type RunConfig, type Stage, loadStageFiles, newStage, parseImageEnvironment } from './stage.ts';

export interface ContainerSnapshot {
  /** A tar archive of all the container's files, without its mount points. */
  readonly archive: AsyncIterable<Buffer>;
  /** The absolute paths at which mounts hide the image's files. Those files stay in the new image. */
  readonly mountPoints: readonly string[];
  /** The settings that the container adds to those of its image, or overrides. */
  readonly config: RunConfig;
  readonly author?: string | undefined;
  readonly comment?: string | undefined;
}

/**
 * Returns the image with a layer for the container's deletions, and one for its files. The image's ONBUILD triggers are
 * dropped, so that none runs.
 */
export async function stageOfSnapshot(
  { archive, mountPoints, config, author, comment }: ContainerSnapshot,
  { image, cache, created }: { readonly image: Stage; readonly cache: BuildCache; readonly created: string },
): Promise<Stage> {
  const [read, before] = [await cache.writeLayer(archive), await loadStageFiles(image, cache)];
  assert(read !== undefined, 'a tar archive has at least its end marker');
  const listing = await cache.listingOf(read);
  for (const { path } of listing.entries) checkName(path);
  const files = hasLostOwners(listing, before) ? await cache.writeLayer(withOwnersOf(before, listing)) : read;
  assert(files !== undefined, 'so has its copy');
  const after = await loadStageFiles(newStage({ layers: [files] }), cache);
  const whiteouts = listDeletions({ before, after }, mountPoints).map(formatWhiteout);
  const deletions =
    whiteouts.length > 0 && (await cache.writeLayer(Readable.from([...whiteouts, Buffer.alloc(2 * blockBytes)])));
  const added = deletions ? [deletions, files] : [files];
  return newStage({
    layers: [...image.layers, ...added],
    history: [...image.history, ...added.map(() => ({ created, author, comment }))],
    config: mergeConfigs(image.config, config),
    author,
    created,
  });
}

/** Without subordinate ids, a container sees all files as its own, whoever has them in the image. */
function hasLostOwners({ entries }: Listing, image: FileNode): boolean {
  const hasOneOwner = new Set(entries.map(formatOwner)).size === 1;
  return hasOneOwner && entries.some((entry) => formatOwner(nodeAt(image, entry.path) ?? entry) !== formatOwner(entry));
}

/** Copies an archive, and gives each path that the image has the image's owner. */
async function* withOwnersOf(image: FileNode, { archive }: Listing): AsyncGenerator<Buffer> {
  for await (const entry of entriesOf(archive)) {
    yield formatHeader(withOwner(entry, (own) => nodeAt(image, entry.path) ?? own));
    yield* entry.content;
    yield blockPadding(entry.size);
  }
  yield Buffer.alloc(2 * blockBytes);
}

/** A deleted directory stands for its contents. */
function listDeletions(
  { before, after }: Record<'before' | 'after', FileNode>,
  mountPoints: readonly string[],
): readonly string[] {
  const hidden = new Set(mountPoints.map(toLatin1));
  return [...walkTree(before, (path) => hidden.has(`/${path}`))]
    .map(([path]) => path)
    .filter((path) => !nodeAt(after, path) && nodeAt(after, posix.dirname(path))?.children);
}

function mergeConfigs(image: RunConfig, own: RunConfig): RunConfig {
  const variables = new Map([...parseImageEnvironment(image), ...parseImageEnvironment(own)]);
  return {
    ...image,
    ...own,
    Env: [...variables].map((variable) => variable.join('=')),
    Labels: { ...image.Labels, ...own.Labels },
    ExposedPorts: { ...image.ExposedPorts, ...own.ExposedPorts },
    OnBuild: undefined,
  };
}
