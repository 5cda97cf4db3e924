/** Implements `flotilla compose export` and `cp`. The latter interprets paths by the same rules as `docker cp`. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { OperatingError, writeOutputFile } from '@flotilla/base';
import { isAtRest } from '../../project/cluster/file-access.ts';
import { readState } from '../../project/cluster/project-state.ts';
import { listRunningReplicas } from './exec.ts';
import { oneOffsIn } from '../session/selection.ts';
import { type Session, reportService } from '../session/session.ts';
import { type ContainerFiles, type PathInfo, openContainerFiles, withFilesPod } from './cp-container.ts';
import { copyFailure, packEntries } from './cp-entries.ts';
import { listEntries, writeEntries } from './cp-local.ts';

export interface CpFlags {
  readonly all?: boolean;
  readonly archive?: boolean;
  readonly followLink?: boolean;
  readonly index?: number;
}

export interface Copy {
  readonly service: string;
  readonly direction: 'in' | 'out';
  /** The path on this machine, as the user typed it. `-` means a tar archive on standard input or output. */
  readonly local: string;
  /** The absolute path in the container. A trailing `/` or `/.` is kept, because it changes what is copied. */
  readonly remote: string;
}

/**
 * Parses the source and destination arguments of `compose cp`.
 * @throws OperatingError `INVALID_OPTIONS` unless exactly one of them has the form `SERVICE:PATH`
 */
export function parseCopy(source: string, destination: string): Copy {
  const [from, to] = [source, destination].map((text) => /^([^./:][^:]*):(.*)$/s.exec(text));
  const [, service, path] = from ?? to ?? [];
  const local = from ? destination : source;
  if ((from && to) || service === undefined || !path || local === '') {
    const message =
      'give SERVICE:PATH on one side, and a path on this machine on the other; write ./NAME if the local path contains a colon';
    throw new OperatingError('INVALID_OPTIONS', message);
  }
  return { service, direction: from ? 'out' : 'in', local, remote: path.startsWith('/') ? path : `/${path}` };
}

type UseFiles = (files: ContainerFiles) => Promise<void>;

/**
 * Returns the replica that `--index` names, or else all replicas, each with a function that lends its files.
 * @throws OperatingError `COMPOSE_NOT_UP` if there is none
 */
async function findReplicas(session: Session, flags: CpFlags) {
  const [name = ''] = session.services;
  const state = await readState(session);
  const keys = flags.all && flags.index === undefined ? [name, ...oneOffsIn(state, [name])] : [name];
  const replicas = keys.flatMap((key) => {
    const service = state.get(key);
    if (!service) return [];
    const running = listRunningReplicas(service).map(({ number, pod }) => ({
      key,
      number,
      use: (use: UseFiles) => use(openContainerFiles(session, pod)),
    }));
    if (!isAtRest(service) || running.length > 0) return running;
    return Array.from({ length: service.object.spec.replicas ?? 1 }, (_, index) => ({
      key,
      number: index + 1,
      use: (use: UseFiles) => withFilesPod(session, { service, index: index + 1 }, use),
    }));
  });
  const chosen = replicas.filter(({ number }) => number === (flags.index ?? number));
  if (chosen.length === 0) {
    const replica = flags.index === undefined ? '' : `replica ${flags.index} of `;
    const or = replicas.length > 0 ? ', or has exited while others run' : '';
    throw new OperatingError(
      'COMPOSE_NOT_UP',
      `${replica}service ${name} has no container${or}: see \`compose ps -a\``,
    );
  }
  return chosen;
}

export interface ExportFlags {
  readonly index?: number;
  readonly output?: string;
}

export async function exportFiles(session: Session, { output, ...flags }: ExportFlags): Promise<void> {
  if (output === undefined && process.stdout.isTTY)
    throw new OperatingError(
      'INVALID_OPTIONS',
      'refusing to write an archive to a terminal: give -o FILE, or redirect it',
    );
  const [replica] = await findReplicas(session, flags);
  await replica?.use(async (files) => {
    const root = await files.describe('/', { follows: false });
    await files.checkAvailable(root.path);
    const archive = packEntries(files.read(root, { skipsMounts: true }), '');
    if (output === undefined) await pipeline(archive, process.stdout, { end: false, signal: session.signal });
    else await writeOutputFile(output, archive);
  });
}

export async function cp(session: Session, copy: Copy, flags: CpFlags): Promise<void> {
  const { direction, local, remote } = copy;
  const chosen = (await findReplicas(session, flags)).slice(0, direction === 'in' ? undefined : 1);
  if (local === '-' && chosen.length > 1)
    throw new OperatingError('INVALID_OPTIONS', 'standard input can go to only one replica: choose it with --index');
  for (const { key, use } of chosen) {
    await use((files) => (direction === 'in' ? copyIn : copyOut)(session, files, copy, flags));
    reportService(session, key, direction === 'in' ? `Copied ${local} to ${remote}` : `Copied ${remote} to ${local}`);
  }
}

/**
 * Returns true if the path, such as `dir/.`, refers to the contents of a directory rather than to the directory itself.
 */
const meansContents = (path: string): boolean => /(^|\/)\.\.?\/*$|^\/+$/.test(path);
/**
 * Returns true if the path's ending, such as `/` or `/.`, requires it to be a directory. A symbolic link at such a path
 * is followed.
 */
const meansDirectory = (path: string): boolean => path.endsWith('/') || meansContents(path);

interface Side {
  /** The path as the user typed it. */
  readonly text: string;
  readonly found: PathInfo;
}

/**
 * Returns the path that the copied file or directory will have at the destination.
 * @throws OperatingError `COMPOSE_COPY_FAILED` if the source does not exist, or a path is not a directory where one is
 *   required
 */
function findTarget(source: Side, destination: Side): string {
  const { type, path } = destination.found;
  const isDirectory = source.found.type === 'directory';
  if (source.found.type === 'absent') throw copyFailure(`${source.text} does not exist`);
  if (!isDirectory && meansDirectory(source.text)) throw copyFailure(`${source.text} is not a directory`);
  if (type === 'directory') return meansContents(source.text) ? path : join(path, basename(source.text));
  if (type === 'file' && isDirectory) throw copyFailure(`can't copy a directory to the file ${destination.text}`);
  if (!isDirectory && meansDirectory(destination.text)) throw copyFailure(`there is no directory ${destination.text}`);
  return path;
}

async function copyOut(
  session: Session,
  files: ContainerFiles,
  { local, remote }: Copy,
  flags: CpFlags,
): Promise<void> {
  const follows = flags.followLink === true || meansDirectory(remote);
  const source = { text: remote, found: await files.describe(resolve(remote), { follows }) };
  await files.checkAvailable(source.found.path);
  if (source.found.type === 'absent') throw copyFailure(`${remote} does not exist in the container`);
  if (local === '-') {
    if (process.stdout.isTTY)
      throw new OperatingError('INVALID_OPTIONS', 'refusing to write an archive to a terminal: redirect it');
    const archive = packEntries(files.read(source.found), meansContents(remote) ? '.' : basename(remote));
    return pipeline(archive, process.stdout, { end: false, signal: session.signal });
  }
  const stats = statSync(local, { throwIfNoEntry: false });
  const isSpecial = stats !== undefined && !stats.isDirectory() && !stats.isFile();
  const type = stats ? (stats.isDirectory() ? 'directory' : 'file') : 'absent';
  const path = stats && !isSpecial ? realpathSync(local) : resolve(local);
  const target = findTarget(source, { text: local, found: { type, path } });
  if (!existsSync(dirname(target))) throw copyFailure(`there is no directory ${dirname(target)}`);
  // If the destination is a device or a pipe, such as /dev/stdout, write the file's contents to it instead of replacing
  // it.
  if (isSpecial) for await (const { read } of files.read(source.found)) await writeOutputFile(target, read());
  else {
    if (flags.archive && process.getuid?.() !== 0)
      session.report('warning: only root can keep the owners; the files will be yours');
    await writeEntries(files.read(source.found), target, {
      keepsOwners: flags.archive === true && process.getuid?.() === 0,
    });
  }
}

async function copyIn(
  { report }: Session,
  files: ContainerFiles,
  { local, remote }: Copy,
  flags: CpFlags,
): Promise<void> {
  const destination = { text: remote, found: await files.describe(resolve(remote), { follows: true }) };
  if (local === '-') {
    if (destination.found.type !== 'directory')
      throw copyFailure(`an archive needs a directory, which ${remote} is not`);
    if (process.stdin.isTTY) throw new OperatingError('INVALID_OPTIONS', 'pipe a tar archive into this command');
    await files.checkAvailable(destination.found.path);
    return files.write(process.stdin, destination.found.path);
  }
  const root = flags.followLink || meansDirectory(local) ? realpathSync(local) : resolve(local);
  const entries = listEntries(root, (message) => report(`warning: ${message}`));
  if (entries.length === 0) throw copyFailure('there is nothing to copy');
  const type = entries[0]?.type === 'directory' ? 'directory' : 'file';
  const target = findTarget({ text: local, found: { type, path: root } }, destination);
  const present =
    target === destination.found.path ? destination.found : await files.describe(target, { follows: false });
  if (present.type !== 'absent' && present.type !== type) throw copyFailure(`can't replace ${target} with a ${type}`);
  await files.checkAvailable(present.type === 'directory' ? target : dirname(target));
  const owned = flags.archive ? entries : entries.map((entry) => ({ ...entry, uid: 0, gid: 0 }));
  // Send only the contents if the directory already exists, so that it keeps its owner and mode.
  if (present.type === 'directory') return files.write(packEntries(owned, ''), target);
  if ((await files.describe(dirname(target), { follows: true })).type !== 'directory')
    throw copyFailure(`there is no directory ${dirname(target)} in the container`);
  return files.write(packEntries(owned, basename(target)), dirname(target));
}
