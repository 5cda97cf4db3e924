/**
 * Implements `flotilla volume export` and `flotilla volume import`, which copy data between a PersistentVolumeClaim and
 * a local, optionally compressed tar archive.
 */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, existsSync, lstatSync, realpathSync, renameSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { addAbortSignal } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { type VolumeAnswers, nameKey } from '@flotilla/api-client';
import { OperatingError, errorCodeOf, readTail, syncDirectory, writeOutputFile } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { readBackupPolicy } from './backup-record.ts';
import { getVolume } from './claim-state.ts';
import type { ClaimName, VolumeContext } from './context.ts';
import { readClaim } from './read-claim.ts';
import { type Replaced, type Replacement, replaceClaim } from './replace-claim.ts';
import { withProgress } from './switch-copy.ts';

interface ArchiveFile extends Pick<Replacement, 'node'> {
  /** The path of the archive, or `-` for standard input or output. */
  readonly archive: string;
}

/**
 * The supported compression programs. An export chooses one by the file name's suffix, and an import by the file's
 * magic bytes.
 */
const compressors = [
  { program: 'gzip', suffix: /\.(gz|tgz)$/, magic: '1f8b' },
  { program: 'bzip2', suffix: /\.(bz2|tbz2?)$/, magic: '425a68' },
  { program: 'xz', suffix: /\.(xz|txz)$/, magic: 'fd377a585a00' },
  { program: 'zstd', suffix: /\.(zst|tzst)$/, magic: '28b52ffd' },
] as const;
const magicBytes = 6;

/**
 * Writes a claim's data to an archive file. An existing file is replaced only once the new archive is complete,
 * consistent and importable. Errors from `readClaim` are rethrown.
 * @throws OperatingError `ARCHIVE_FAILED` if the target directory is missing, compression fails or an import would
 *   reject the archive, or `ARCHIVE_INCONSISTENT` after writing a live copy that the claim's backup policy does not
 *   accept
 */
export async function exportClaim(
  context: VolumeContext,
  claim: ClaimName,
  { archive, node }: ArchiveFile,
): Promise<void> {
  const target = resolve(archive);
  if (!existsSync(`${dirname(target)}/`))
    throw new OperatingError('ARCHIVE_FAILED', `there is no directory ${dirname(target)}: create it first`);
  const isAccepted = readBackupPolicy(await getVolume(context, claim)) === 'accept';
  let flaw: string | undefined;
  let obstacle: string | undefined;
  const inspect = ({ changes, whyLive, whyNotRestorable }: VolumeAnswers['read']): void => {
    obstacle = whyNotRestorable;
    if (changes !== '' && !isAccepted) flaw = whyLive ?? changes;
  };
  const tar = withProgress(context, readClaim(context, claim, { node, inspect }));
  const compressor = compressors.find(({ suffix }) => suffix.test(archive));
  const content = compressor ? filter([compressor.program, '-c'], tar) : tar;
  const chooseSuffix = (): string => {
    if (obstacle !== undefined) return '.unrestorable';
    return flaw === undefined ? '' : '.inconsistent';
  };
  let keptAs = '';
  if (archive === '-') await pipeline(tar, process.stdout, { end: false });
  else if (isPlainFile(target)) keptAs = await writeOrSetAside(target, content, chooseSuffix);
  else await writeOutputFile(target, content);
  if (obstacle !== undefined) {
    const remedy = `${keptAs && `It is kept as ${keptAs}. `}Correct that in the claim, and export it again`;
    throw new OperatingError(
      'ARCHIVE_FAILED',
      `an import would reject the archive of claim ${nameKey(claim)}, because ${obstacle}. ${remedy}`,
    );
  }
  if (flaw === undefined) return;
  const advice = `${keptAs && `The live copy is kept as ${keptAs}. `}For a consistent one, stop the claim's pods first`;
  const text = `the archive of claim ${nameKey(claim)} may be inconsistent, because files changed during the copy (${flaw}). ${advice}`;
  throw new OperatingError('ARCHIVE_INCONSISTENT', text);
}

/** Returns false for a device, a pipe, a descriptor and a dangling symlink. */
function isPlainFile(path: string): boolean {
  if (/^\/(dev\/(fd\/|std)|proc\/)/.test(path)) return false;
  return statSync(path, { throwIfNoEntry: false })?.isFile() ?? !lstatSync(path, { throwIfNoEntry: false });
}

/** Writes a file, and returns its path. The suffix is chosen afterwards, and is empty if the content is sound. */
async function writeOrSetAside(
  target: string,
  content: AsyncIterable<Uint8Array>,
  chooseSuffix: () => string,
): Promise<string> {
  const file = existsSync(target) ? realpathSync(target) : target;
  const draft = join(dirname(file), `.export-${randomUUID()}`);
  await writeOutputFile(draft, content);
  const final = file + chooseSuffix();
  renameSync(draft, final);
  await syncDirectory(dirname(file));
  return final;
}

/**
 * Replaces a claim's data with the content of an archive file. Errors from `replaceClaim` are rethrown.
 * @throws OperatingError `ARCHIVE_FAILED` if the file is missing or decompression fails
 */
export function importClaim(
  context: VolumeContext,
  claim: ClaimName,
  { archive, node, replace, dropAttributes }: ArchiveFile & Pick<Replacement, 'replace' | 'dropAttributes'>,
): Promise<Replaced> {
  if (archive !== '-' && !existsSync(archive))
    throw new OperatingError('ARCHIVE_FAILED', `there is no file ${resolve(archive)}`);
  const read = (signal: AbortSignal): AsyncIterable<Uint8Array> =>
    decompressed(addAbortSignal(signal, archive === '-' ? process.stdin : createReadStream(archive)));
  // A compressed archive needs more than its own size. The kubelet then ends the upload at the eviction threshold.
  const sizeBytes = archive === '-' ? undefined : statSync(archive).size;
  return replaceClaim(context, claim, { archive: read, node, replace, dropAttributes, sizeBytes });
}

async function* decompressed(input: AsyncIterable<Buffer>): AsyncGenerator<Uint8Array, void> {
  const iterator = input[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  while (head.length < magicBytes) {
    const next = await iterator.next();
    if (next.done === true) break;
    head = Buffer.concat([head, next.value]);
  }
  const all = async function* (): AsyncGenerator<Buffer, void> {
    yield head;
    yield* { [Symbol.asyncIterator]: () => iterator };
  };
  const compressor = compressors.find(({ magic }) => head.toString('hex', 0, magicBytes).startsWith(magic));
  yield* compressor ? filter([compressor.program, '-dc'], all()) : all();
}

/**
 * Pipes `input` through a program and yields its output. Throws if the input fails or the program exits with an error.
 */
async function* filter(
  [program = '', ...args]: readonly string[],
  input: AsyncIterable<Uint8Array>,
): AsyncGenerator<Buffer, void> {
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'pipe'] });
  await once(child, 'spawn').catch((cause: unknown) => {
    throw new OperatingError('ARCHIVE_FAILED', `this archive needs the program ${program}: install it`, { cause });
  });
  const outcome = Promise.allSettled([pipeline(input, child.stdin), readTail(child.stderr), once(child, 'exit')]);
  try {
    yield* child.stdout as AsyncIterable<Buffer>;
    const [fed, messages] = await outcome;
    const isInputAtFault =
      fed.status === 'rejected' && !['EPIPE', 'ERR_STREAM_PREMATURE_CLOSE'].includes(errorCodeOf(fed.reason) ?? '');
    if (isInputAtFault) throw fed.reason;
    if (child.exitCode !== 0 || fed.status === 'rejected')
      throw new OperatingError(
        'ARCHIVE_FAILED',
        `${program} failed: ${messages.status === 'fulfilled' ? messages.value.trim() : ''}`,
      );
  } finally {
    child.kill();
  }
}
