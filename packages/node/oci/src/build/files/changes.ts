/**
 * Converts the upper directory of an overlayfs mount into an image layer. This is the reverse of `layers/entries.ts`.
 */
import { once } from 'node:events';
import { posix } from 'node:path';
import { markHandled, readTail } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { type UserNamespace, toolEnvironment } from '@flotilla/linux';
import { opaqueMarker, splitEntryPath, whiteout } from '../../layers/entries.ts';
import { type Owner, ownerRecord, parseOwner, takesAttributes } from '../../layers/recorded-owners.ts';
import {
  type TarHeader,
  blockBytes,
  formatHeader,
  newHeader,
  blockPadding,
  readTar,
  tarTypes,
} from '../../layers/tar.ts';
import { instructionError } from '../dockerfile/words.ts';
import { deviceField } from './archives.ts';
import { type FileNode, checkName, nodeAt } from './tree.ts';

export interface ChangeOptions {
  /** The file tree of the overlay's lower layers. */
  readonly lower: FileNode;
  /**
   * The resolved paths of the RUN step's mount points. Files and directories that were created only as mount points are
   * left out of the layer.
   */
  readonly mountPoints: readonly string[];
  readonly users: UserNamespace;
  /** Set if the step's owners were emulated: the owners of the files that can't record their own, by path. */
  readonly listedOwners: ReadonlyMap<string, Owner> | undefined;
}

const tarOptions = [
  '--create',
  '--file=-',
  '--format=posix',
  '--sort=name',
  '--numeric-owner',
  '--warning=none',
  '--xattrs',
  '--xattrs-include=user.*',
  '--xattrs-include=security.capability',
];
const overlayRecords = 'SCHILY.xattr.user.overlay.';

/**
 * Yields the changes in an overlay's upper directory as a layer (a tar archive), or nothing if no file has changed.
 * @throws OperatingError `INSTRUCTION_FAILED` if the files cannot be read
 */
export async function* readChanges(upper: string, options: ChangeOptions): AsyncGenerator<Buffer> {
  const [file = '', ...args] = options.users.command(['tar', ...tarOptions, `--directory=${upper}`, '.']);
  const child = spawn(file, args, { env: toolEnvironment(), stdio: ['ignore', 'pipe', 'pipe'] });
  const ending = Promise.all([readTail(child.stderr), once(child, 'close')]);
  markHandled(ending);
  try {
    const chunks = (child.stdout as AsyncIterable<Buffer>)[Symbol.asyncIterator]();
    yield* translateChanges(chunks, options);
    while ((await chunks.next()).done !== true);
    const [complaint] = await ending;
    if (child.exitCode !== 0) throw instructionError(`failed to read the changed files: ${complaint.trim()}`);
  } finally {
    child.kill('SIGKILL');
  }
}

async function* translateChanges(chunks: AsyncIterator<Buffer>, options: ChangeOptions): AsyncGenerator<Buffer> {
  const { lower, mountPoints } = options;
  const whiteouts = new Set<string>();
  const owners = new Map<string, Owner>();
  /**
   * The directories that were newly created as parents of mount points. They are written to the layer only if they turn
   * out to have other content too.
   */
  let heldBack: TarHeader[] = [];
  let isEmpty = true;
  for await (const entry of readTar(chunks)) {
    const header = translateHeader(entry, options, owners);
    const { path, type, link, block } = header;
    checkName(path);
    const old = nodeAt(lower, path);
    if (path === '' || mountPoints.includes(path)) {
      for await (const _ of entry.content);
      continue;
    }
    heldBack = heldBack.filter((parent) => path.startsWith(`${parent.path}/`));
    if (!old && type === tarTypes.directory && mountPoints.some((point) => point.startsWith(`${path}/`))) {
      heldBack.push(header);
      continue;
    }
    isEmpty = false;
    yield* heldBack.splice(0).map(formatHeader);
    const isDeviceZero = type === tarTypes.character && /^[0\0]*$/.test(block.toString('latin1', ...deviceField));
    if (isDeviceZero || (type === tarTypes.hardLink && whiteouts.has(link))) {
      whiteouts.add(path);
      yield formatWhiteout(path);
      continue;
    }
    yield formatHeader(header);
    yield* entry.content;
    yield blockPadding(header.size);
    if (old?.children && entry.records.get(`${overlayRecords}opaque`) === 'y') yield marker(path, opaqueMarker);
  }
  if (!isEmpty) yield Buffer.alloc(2 * blockBytes);
}

/** @param owners the emulated owners of the entries so far, for hard links, whose entries have no attributes */
function translateHeader(header: TarHeader, { listedOwners }: ChangeOptions, owners: Map<string, Owner>): TarHeader {
  const path = splitEntryPath(header.path).join('/');
  const link = header.type === tarTypes.hardLink ? splitEntryPath(header.link).join('/') : header.link;
  const records = new Map([...header.records].filter(([key]) => !key.startsWith(overlayRecords)));
  if (listedOwners) {
    const recorded = takesAttributes(header.type) ? parseOwner(records.get(ownerRecord)) : listedOwners.get(path);
    const owner = (header.type === tarTypes.hardLink ? owners.get(link) : recorded) ?? { uid: 0, gid: 0 };
    if (owner.uid + owner.gid > 0) owners.set(path, owner);
    records.set('uid', String(owner.uid)).set('gid', String(owner.gid)).delete(ownerRecord);
  }
  return { ...header, path, link, records };
}

/** Returns the tar entry with which a layer deletes a path. */
export const formatWhiteout = (path: string): Buffer => marker(posix.dirname(path), whiteout + posix.basename(path));

function marker(directory: string, name: string): Buffer {
  return formatHeader(newHeader(tarTypes.file, posix.join(directory, name), { mode: 0, uid: 0, gid: 0, mtime: 0 }));
}
