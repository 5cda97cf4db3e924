/**
 * Packs and unpacks tar archives of files that containers wrote. The system's `tar` runs as root in a user namespace
 * with the cluster's ID mapping, so it can read the files of subordinate IDs, and an archive has the owners that
 * containers see.
 *
 * GNU tar opens each file relative to its parent's descriptor and without following symlinks, so a pod that swaps a
 * directory for a symlink cannot make it read outside the tree. When it unpacks into an empty directory, it creates
 * symlinks that point outside the tree last, so no archive member is written through such a symlink.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { OperatingError, errorCodeOf, markHandled, readTail } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { listDescendants } from '../process-table.ts';
import { sendSignal } from '../signals.ts';
import { toolEnvironment } from '../tools.ts';
import { hasSubordinateIds, unshareCommand } from '../user-namespace.ts';
import { restoreAttributeIds } from './archive-attributes.ts';
import { checksumArchive } from './archive-checksum.ts';
import { blockBytes, isPaxHeader } from './archive-parts.ts';
import { type ExchangedIds, exchangeOwners, readExchangeRecord } from './kept-ids.ts';
import { type ActivityProbe, createSyncProbe, trackActivity } from './program-activity.ts';

const isLinux = process.platform === 'linux';
/** How many bytes are kept from the end of a program's stderr. */
const messageMaxBytes = 4_000;

/**
 * The extended attributes that are archived and restored. Other attributes, such as SELinux labels, are specific to a
 * machine, and no archive may set them. File capabilities are safe to include, because they grant no more than a setuid
 * bit. ACLs are stored as attributes, because `--acls` would store the names of host users.
 */
export const keptAttributes = ['user.*', 'system.posix_acl_*', 'security.capability', 'trusted.overlay.*'];
const attributeFlags = ['--xattrs', ...keptAttributes.map((pattern) => `--xattrs-include='${pattern}'`)].join(' ');
const walkFlags = '--sort=name --warning=no-file-ignored';
/**
 * The `tar` flags that make a pax archive reproducible from one run to the next. Sparse format 0.0 is used because
 * later versions put the process ID into the header of each sparse file.
 */
const paxFlags =
  '--format=posix --pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime --sparse --sparse-version=0.0';

/**
 * Shell code that enters the subdirectory `$1` of `$0`. It checks the parent after the `cd`, so that a pod cannot swap
 * the subdirectory for a symlink between the check and its use.
 */
const enterSubdirectory = `cd -P "./$1" 2>/dev/null && [ .. -ef "$0" ] || { echo "there is no directory $1 at its top" >&2; exit 2; };`;

/**
 * Yields a directory as an uncompressed tar archive. On Linux, the archive includes extended attributes, ACLs and the
 * holes of sparse files, and an unchanged tree always produces the same bytes.
 * @param subdirectory the name of a directory in `directory` to use as the archive's root. A symlink to another
 *   location is rejected.
 * @returns the warnings of `tar` about files that changed while they were read; empty if none did
 * @throws OperatingError `ARCHIVE_FAILED` if the directory cannot be archived
 */
export function packTree(
  directory: string,
  signal: AbortSignal,
  subdirectory?: string,
): AsyncGenerator<Buffer, string> {
  return pack(directory, isLinux ? `${walkFlags} ${paxFlags} ${attributeFlags}` : '', signal, { subdirectory });
}

/** Like `packTree` on Linux, for a copy of `original` whose owners are swapped in the same way (see `kept-ids.ts`). */
export function packStage(copy: string, original: string, signal: AbortSignal): AsyncGenerator<Buffer, string> {
  return pack(copy, `${walkFlags} ${paxFlags} ${attributeFlags}`, signal, { original });
}

/**
 * Returns a SHA-256 checksum of a tree's names, contents, owners, modes, links and modification times. A copy on
 * another file system has the same checksum. A hash of `packTree`'s archive would differ, because file systems differ
 * in the size of holes and the order of attributes.
 * @throws OperatingError `ARCHIVE_FAILED` if the tree cannot be read
 */
export function checksumTree(directory: string, signal: AbortSignal): Promise<string> {
  return checksumArchive(pack(directory, isLinux ? `${walkFlags} ${paxFlags}` : '', signal));
}

/**
 * Reads the metadata of a tree, on Linux only. Comparing the `fingerprint` before and after `packTree` reveals changes
 * that `tar` misses, because it only watches the file that it is reading. `tar` also packs paths that are too long for
 * it to unpack. The `footprint` counts allocated blocks, and counts a file with several hard links once.
 */
export async function inspectTree(
  directory: string,
  signal: AbortSignal,
  subdirectory?: string,
): Promise<{
  readonly fingerprint: string;
  readonly hasOverlongPath: boolean;
  readonly footprint?: { readonly bytes: number; readonly inodes: number };
}> {
  if (!isLinux) return { fingerprint: '', hasOverlongPath: false };
  const script = `${subdirectory === undefined ? '' : enterSubdirectory} LC_ALL=C exec find . -exec stat -c '%A,%h,%b,%i %s %z' {} +`;
  const { stdin, stdout, ended } = startIn(directory, script, signal, { subdirectory });
  stdin.end();
  const hash = createHash('sha256');
  let [bytes, inodes, rest] = [0, 0, ''];
  for await (const chunk of stdout as AsyncIterable<Buffer>) {
    const lines = (rest + chunk.toString()).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) {
      const [mode = '', links, blocks, version] = line.split(',');
      // The blocks are not hashed, because writeback changes their number without changing the file.
      hash.update(`${version}\n`);
      const share = mode.startsWith('d') ? 1 : 1 / Math.max(1, Number(links));
      bytes += share * Number(blocks) * 512;
      inodes += share;
    }
  }
  // A file that vanishes makes `find` fail, but also changes the fingerprint.
  const { code, messages } = await ended;
  if (code !== 0 && code !== 1) throw failure(messages);
  const footprint = { bytes: Math.round(bytes), inodes: Math.round(inodes) };
  return { fingerprint: hash.digest('hex'), hasOverlongPath: /too long$/m.test(messages), footprint };
}

/**
 * Returns the name of a top-level entry of `directory` that `subdirectory` lacks or has with another owner, on Linux
 * only. SQLite's journals are ignored, because a copy of the database includes their content.
 */
export async function findUnmatchedName(
  directory: string,
  signal: AbortSignal,
  subdirectory: string,
): Promise<string | undefined> {
  if (!isLinux) return undefined;
  const script = `for name in * .*; do
    case $name in . | .. | "$1" | lost+found | *-wal | *-shm | *-journal) continue ;; esac
    [ -f "./$name" ] || [ -d "./$name" ] || continue
    [ "$(stat -c %u "./$name")" = "$(stat -c %u "./$1/$name")" ] || { printf %s "$name"; exit; }
  done`;
  const { stdin, stdout, ended } = startIn(directory, script, signal, { subdirectory });
  stdin.end();
  const [name] = await Promise.all([readTail(stdout), ended]);
  return name || undefined;
}

async function* pack(
  directory: string,
  flags: string,
  signal: AbortSignal,
  {
    subdirectory,
    original = directory,
  }: { readonly subdirectory?: string | undefined; readonly original?: string } = {},
): AsyncGenerator<Buffer, string> {
  const owners = await prepareOwnerMaps(original, signal);
  const script = `${subdirectory === undefined ? '' : enterSubdirectory} exec tar --numeric-owner ${flags} ${owners.flags} -cf - . ${owners.input}`;
  const tar = startIn(directory, script, signal, { subdirectory });
  try {
    tar.stdin.end();
    const archive = tar.stdout as AsyncIterable<Buffer>;
    yield* owners.ids && flags.includes(attributeFlags) ? restoreAttributeIds(archive, owners.ids) : archive;
    const { code, messages } = await tar.ended;
    // Starting a container can swap root and the host user as the owners of the volume's files (see `kept-ids.ts`). If
    // such a swap began while `tar` was reading, the archive has a mix of old, new and temporary owners.
    if (!owners.ids && readExchangeRecord(original))
      throw failure("the volume's owners were converted for a new container while it was read: try again");
    if (code === 0) return '';
    // GNU tar exits with 1 if a file changed while it was read, which is only a warning.
    if (code === 1 && isLinux) return messages;
    throw failure(messages);
  } finally {
    tar.kill();
  }
}

interface OwnerMaps {
  /**
   * The uid and gid that have traded places with root's in the ownership of the volume's files (see `kept-ids.ts`).
   * Absent if no owners were swapped.
   */
  readonly ids?: ExchangedIds;
  readonly flags: string;
  readonly input: string;
}

/**
 * In some volumes, root and the host user have been swapped as file owners (see `kept-ids.ts`). This function returns
 * the `tar` flags that undo the swap in the volume's archive. `input` is the shell redirection that passes the uid and
 * gid maps to `tar`. If the user's ID is outside the cluster's ID range, files with that owner could not be unpacked.
 * The archive then stores a substitute within the range (`partner`), which becomes the user's ID again when the owners
 * of the unpacked volume are swapped.
 */
async function prepareOwnerMaps(directory: string, signal: AbortSignal): Promise<OwnerMaps> {
  const record = readExchangeRecord(directory);
  if (!record) return { flags: '', input: '' };
  try {
    await exchangeOwners(directory, record, signal);
  } catch (error) {
    if (errorCodeOf(error) === 'OWNERS_REFUSED') return { flags: '', input: '' };
    throw error;
  }
  const maps = [record.user, record.group].map(({ partner }) => `+0 +${partner}\n+${partner} +0\nEND\n`);
  return {
    ids: record,
    flags: '--owner-map=/dev/fd/3 --group-map=/dev/fd/4',
    input: `3<<END 4<<END\n${maps.join('')}`,
  };
}

export interface Unpacking {
  /**
   * Writes bytes of the archive to `tar`, and resolves when they have been accepted.
   * @throws OperatingError `ARCHIVE_FAILED` if `tar` has failed
   */
  write(bytes: Uint8Array): Promise<void>;
  /**
   * Ends the input and waits for `tar` to exit.
   * @returns the warnings of `tar` about extended attributes and ACLs that it could not set; empty if it set all
   * @throws OperatingError `ARCHIVE_FAILED` if `tar` fails or the archive is truncated, even between two files
   */
  finish(): Promise<string>;
  /** Resolves when `tar` has exited, for whatever reason. */
  readonly ended: Promise<unknown>;
}

/** Unpacks an uncompressed archive. @param directory must be empty, and nothing else may write to it */
export function unpackTree(directory: string, signal: AbortSignal): Unpacking {
  // GNU tar accepts an archive that was truncated between two files. With `--block-number` it prints how the archive
  // ended, which `finish` checks.
  const flags = isLinux ? `--block-number ${attributeFlags} --warning=none --warning=xattr-write` : '';
  const tar = startIn(directory, `exec tar --numeric-owner ${flags} -xpf -`, signal);
  const ending = readTail(tar.stdout);
  markHandled(ending);
  const checkExit = async (): Promise<void> => {
    const { code, messages } = await tar.ended;
    if (code !== 0) throw failure(messages);
  };
  return {
    async write(bytes) {
      const error = await new Promise((resolve) => tar.stdin.write(bytes, resolve));
      // A write fails if `tar` has already exited. That is not an error if `tar` succeeded and only the padding after
      // the end of the archive was left.
      if (error) await checkExit();
    },
    async finish() {
      tar.stdin.end();
      await checkExit();
      if (isLinux && !(await ending).includes('** Block of NULs **')) throw failure('the archive is incomplete');
      const { messages } = await tar.ended;
      return messages.includes('extended attribute') ? messages : '';
    },
    ended: Promise.allSettled([tar.ended]),
  };
}

/**
 * Flushes a tree's files to disk.
 * @throws OperatingError `ARCHIVE_FAILED` if `sync` fails
 */
export async function syncTree(directory: string, signal: AbortSignal): Promise<void> {
  const probe = createSyncProbe(directory);
  const { code, messages } = await runIn(directory, isLinux ? 'exec sync -f .' : 'exec sync', signal, { probe });
  if (code !== 0) throw failure(`the files were not written to the disk: ${messages}`);
}

/**
 * Returns the disk usage of a tree, including directories that containers have made unreadable for this user.
 * @throws OperatingError `ARCHIVE_FAILED` if the tree cannot be measured
 */
export async function measureTree(
  directory: string,
  signal: AbortSignal,
): Promise<{ readonly bytes: number; readonly hasFiles: boolean }> {
  // The exit code is ignored, because `du` fails if a file vanishes but still prints the total.
  const script = 'first=$(find . ! -name . -prune -print -quit) || exit; echo "${#first}"; exec du -sk .';
  const { output, messages } = await runIn(directory, script, signal);
  const [, firstLength, kibibytes] = /^(\d+)\n\s*(\d+)/.exec(output) ?? [];
  if (kibibytes === undefined) throw failure(messages);
  return { bytes: Number(kibibytes) * 1024, hasFiles: firstLength !== '0' };
}

/** Returns the number of files and directories in a tree, including those that this user cannot read. */
export async function countTreeEntries(directory: string, signal: AbortSignal): Promise<number> {
  return Number((await runIn(directory, 'find . | wc -l', signal)).output);
}

/**
 * Returns true if an archive from `packTree` contains only its root directory.
 * @param start the first bytes of the archive, which must extend past the root directory's headers
 */
export function isEmptyArchive(start: Buffer): boolean {
  const paxBlocks = isPaxHeader(start)
    ? 1 + Math.ceil(parseInt(start.toString('latin1', 124, 136), 8) / blockBytes)
    : 0;
  const afterRoot = start.subarray((paxBlocks + 1) * blockBytes);
  return afterRoot.length > 0 && afterRoot.every((byte) => byte === 0);
}

function failure(messages: string): OperatingError {
  return new OperatingError('ARCHIVE_FAILED', messages || 'the operation was interrupted');
}

interface Exit {
  /** The exit code, or null if a signal killed the program. */
  readonly code: number | null;
  readonly messages: string;
}

interface Started {
  readonly stdin: Writable;
  readonly stdout: Readable;
  readonly ended: Promise<Exit>;
  kill(): void;
}

interface StartOptions {
  /** The script's `$1`. */
  readonly subdirectory?: string | undefined;
  /** The script's arguments from `$2` on. */
  readonly args?: readonly string[];
  readonly probe?: ActivityProbe;
}

/** Starts a shell script in a directory, as root of a user namespace with the cluster's ID mapping if there is one. */
export function startIn(
  directory: string,
  script: string,
  signal: AbortSignal,
  { subdirectory = '', args = [], probe }: StartOptions = {},
): Started {
  signal.throwIfAborted();
  // Use `cd`, because `tar -C` would interpret backslashes in the path.
  const shellArgs = ['-c', `cd "$0" || exit 2; ${script}`, directory, subdirectory, ...args];
  const [program = 'sh', ...argv] = [...(hasSubordinateIds() ? unshareCommand() : []), 'sh', ...shellArgs];
  const child = spawn(program, argv, { env: toolEnvironment(), stdio: ['pipe', 'pipe', 'pipe'] });
  // An error on stdin needs no reporting here, because each write's callback receives it too.
  child.stdin.on('error', () => child.stdin.destroy());
  trackActivity(child, signal, probe);
  const kill = (): void => {
    if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
    for (const pid of [child.pid, ...listDescendants(child.pid)]) sendSignal(pid, 'SIGKILL');
  };
  signal.addEventListener('abort', kill);
  const ended = Promise.all([readTail(child.stderr, messageMaxBytes), once(child, 'exit')])
    .then(([messages]) => ({ code: child.exitCode, messages: messages.trim() }))
    .finally(() => signal.removeEventListener('abort', kill));
  markHandled(ended);
  return { stdin: child.stdin, stdout: child.stdout, ended, kill };
}

async function runIn(
  directory: string,
  script: string,
  signal: AbortSignal,
  options?: StartOptions,
): Promise<Exit & { output: string }> {
  const { stdin, stdout, ended } = startIn(directory, script, signal, options);
  stdin.end();
  const [output, exit] = await Promise.all([readTail(stdout), ended]);
  return { ...exit, output };
}
