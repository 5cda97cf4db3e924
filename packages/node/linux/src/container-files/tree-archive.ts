/**
 * Tar streams of files that containers wrote. The system's `tar` runs as root in a user namespace with the cluster's
 * mapping, so it reads the files of subordinate ids, and an archive has the owners that containers see.
 *
 * GNU tar opens each file relative to its parent's descriptor and without following links, so a pod that swaps a directory for a
 * symlink can't lead it out of the tree. When it unpacks into an empty directory, it creates the symlinks that point outside last,
 * so no member of an archive is written through one.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { OperatingError, errorCodeOf, markHandled, readTail } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '../tools.ts';
import { hasSubordinateIds, newUserNamespaceArgs } from '../user-namespace.ts';
import { restoreAttributeIds } from './archive-attributes.ts';
import { type ExchangedIds, exchangeOwners, readExchangeRecord } from './kept-ids.ts';

const isLinux = process.platform === 'linux';
/** The end of a program's messages that is kept. */
const messageMaxBytes = 4_000;

/**
 * The extended attributes that belong to the files. The others, such as SELinux labels, belong to a machine, and no archive may set them.
 * A file capability grants no more than a setuid bit. ACLs are kept as attributes, because `--acls` would store the names of host users.
 */
const keptAttributes = ['user.*', 'system.posix_acl_*', 'security.capability', 'trusted.overlay.*'];
const attributeFlags = `--xattrs ${keptAttributes.map((pattern) => `--xattrs-include='${pattern}'`).join(' ')}`;
const walkFlags = '--sort=name --warning=no-file-ignored';
/** No header may differ from one run to the next. Later versions of the sparse format put the process ID into each sparse file's. */
const paxFlags =
  '--format=posix --pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime --sparse --sparse-version=0.0';

/**
 * Yields a directory as an uncompressed archive. On Linux, it has extended attributes, ACLs and the holes of sparse files, and a tree
 * that has not changed gives the same bytes again.
 * @param subdirectory the name of a directory in `directory`, which then is the archive's root. A link to elsewhere is refused.
 * @returns what `tar` says about files that changed while they were read; empty if none did
 * @throws OperatingError `ARCHIVE_FAILED`
 */
export function packTree(
  directory: string,
  signal: AbortSignal,
  subdirectory?: string,
): AsyncGenerator<Buffer, string> {
  return pack(directory, isLinux ? `${walkFlags} ${paxFlags} ${attributeFlags}` : '', signal, subdirectory);
}

/**
 * A SHA-256 checksum of a tree's names, contents, owners, modes, links and modification times, which is the same for a copy on another
 * file system. That of `packTree`'s archive is not: each file system has its own size of holes, and its own order of attributes.
 * @throws OperatingError `ARCHIVE_FAILED`
 */
export async function checksumTree(directory: string, signal: AbortSignal): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of pack(directory, isLinux ? `${walkFlags} --format=gnu` : '', signal)) hash.update(chunk);
  return hash.digest('hex');
}

async function* pack(
  directory: string,
  flags: string,
  signal: AbortSignal,
  subdirectory?: string,
): AsyncGenerator<Buffer, string> {
  // The check comes after the `cd`, so that a pod can't swap the directory for a link in between.
  const enter = `cd -P "./$1" 2>/dev/null && [ .. -ef "$0" ] || { echo "there is no directory $1 at its top" >&2; exit 2; };`;
  const owners = await prepareOwnerMaps(directory, signal);
  const script = `${subdirectory === undefined ? '' : enter} exec tar --numeric-owner ${flags} ${owners.flags} -cf - . ${owners.input}`;
  const tar = startIn(directory, script, signal, subdirectory);
  try {
    tar.stdin.end();
    const archive = tar.stdout as AsyncIterable<Buffer>;
    yield* owners.ids && flags.includes(attributeFlags) ? restoreAttributeIds(archive, owners.ids) : archive;
    const { code, messages } = await tar.ended;
    // The archive would have a mix of the old owners, the new ones and the spare id.
    if (!owners.ids && readExchangeRecord(directory))
      throw failure("the volume's owners were converted for a new container while it was read: try again");
    if (code === 0) return '';
    // GNU tar exits with 1 for a file that changed.
    if (code === 1 && isLinux) return messages;
    throw failure(messages);
  } finally {
    tar.kill();
  }
}

interface OwnerMaps {
  /** Absent if the volume's owners are not exchanged. */
  readonly ids?: ExchangedIds;
  readonly flags: string;
  readonly input: string;
}

/**
 * Undoes the exchange of a volume's owners in its archive. `input` gives `tar` the two maps. A user's id that is too large for the cluster
 * could not be unpacked, so the archive has its partner, which the next exchange turns into the user's id again.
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
  /** Resolves when `tar` has taken the bytes. @throws OperatingError `ARCHIVE_FAILED` */
  write(bytes: Uint8Array): Promise<void>;
  /**
   * @returns what `tar` says about the extended attributes and ACLs that it could not set; empty if it has set all
   * @throws OperatingError `ARCHIVE_FAILED`, also for an archive that ends between two files
   */
  finish(): Promise<string>;
  /** Resolves when `tar` has exited, for whatever reason. */
  readonly ended: Promise<unknown>;
}

/** Unpacks an uncompressed archive. @param directory must be empty, and nothing else may write to it */
export function unpackTree(directory: string, signal: AbortSignal): Unpacking {
  // GNU tar accepts an archive that was cut between two files, but with `--block-number` it says how the archive ended.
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
      // `tar` has exited. That is no failure if only the padding after the archive's end was left.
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

/** Writes a tree's files to the disk. @throws OperatingError `ARCHIVE_FAILED` */
export async function syncTree(directory: string, signal: AbortSignal): Promise<void> {
  const { code, messages } = await runIn(directory, isLinux ? 'exec sync -f .' : 'exec sync', signal);
  if (code !== 0) throw failure(`the files were not written to the disk: ${messages}`);
}

/** The disk usage of a tree, including the directories that containers have closed to this user. @throws OperatingError `ARCHIVE_FAILED` */
export async function measureTree(
  directory: string,
  signal: AbortSignal,
): Promise<{ readonly bytes: number; readonly hasFiles: boolean }> {
  // `du` fails if a file vanishes, but still prints the total.
  const script = 'first=$(find . ! -name . -prune -print -quit) || exit; echo "${#first}"; exec du -sk .';
  const { output, messages } = await runIn(directory, script, signal);
  const [, firstLength, kibibytes] = /^(\d+)\n\s*(\d+)/.exec(output) ?? [];
  if (kibibytes === undefined) throw failure(messages);
  return { bytes: Number(kibibytes) * 1024, hasFiles: firstLength !== '0' };
}

const blockBytes = 512;

/** Whether an archive from `packTree` has only its root directory. @param start its first bytes: more than that directory's headers */
export function isEmptyArchive(start: Buffer): boolean {
  const hasPaxHeader = start.toString('latin1', 156, 157) === 'x';
  const paxBlocks = hasPaxHeader ? 1 + Math.ceil(parseInt(start.toString('latin1', 124, 136), 8) / blockBytes) : 0;
  const afterRoot = start.subarray((paxBlocks + 1) * blockBytes);
  return afterRoot.length > 0 && afterRoot.every((byte) => byte === 0);
}

function failure(messages: string): OperatingError {
  return new OperatingError('ARCHIVE_FAILED', messages || 'the operation was interrupted');
}

interface Exit {
  /** Null after a signal. */
  readonly code: number | null;
  readonly messages: string;
}

interface Started {
  readonly stdin: Writable;
  readonly stdout: Readable;
  readonly ended: Promise<Exit>;
  kill(): void;
}

function startIn(directory: string, script: string, signal: AbortSignal, argument = ''): Started {
  signal.throwIfAborted();
  // `tar -C` would interpret backslashes in the path.
  const shellArgs = ['-c', `cd "$0" || exit 2; ${script}`, directory, argument];
  const program = hasSubordinateIds() ? 'unshare' : 'sh';
  const argv = hasSubordinateIds() ? [...newUserNamespaceArgs(), 'sh', ...shellArgs] : shellArgs;
  const child = spawn(program, argv, { env: toolEnvironment(), stdio: ['pipe', 'pipe', 'pipe'] });
  // Each write gets the error too.
  child.stdin.on('error', () => child.stdin.destroy());
  const kill = (): void => void child.kill('SIGKILL');
  signal.addEventListener('abort', kill);
  const ended = Promise.all([readTail(child.stderr, messageMaxBytes), once(child, 'exit')])
    .then(([messages]) => ({ code: child.exitCode, messages: messages.trim() }))
    .finally(() => signal.removeEventListener('abort', kill));
  markHandled(ended);
  return { stdin: child.stdin, stdout: child.stdout, ended, kill };
}

async function runIn(directory: string, script: string, signal: AbortSignal): Promise<Exit & { output: string }> {
  const { stdin, stdout, ended } = startIn(directory, script, signal);
  stdin.end();
  const [output, exit] = await Promise.all([readTail(stdout), ended]);
  return { ...exit, output };
}
