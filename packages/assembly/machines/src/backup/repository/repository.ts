/** The operations on a restic repository: open it, store and confirm a stream, read one, list and forget. */
import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { OperatingError, errorCodeOf, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { isDirectory, redactUrls } from './access.ts';
import {
  type Backup,
  type Catalog,
  type Receipt,
  type ResticSnapshot,
  type StreamLabel,
  type Subject,
  fileName,
  ownTag,
  parseCatalog,
  receiptTags,
  streamTags,
} from './catalog.ts';
import { retryWhileLocked } from './locks.ts';
import type { Restic } from './restic.ts';

/** One backup run of a cluster. */
export interface RunLabel {
  readonly clusterId: string;
  readonly run: number;
}

/** A stream that restic has stored to its end. It is no backup until it is confirmed. */
export interface StoredStream extends RunLabel, StreamLabel {
  readonly sizeBytes: number;
  /** Bytes that the repository did not have yet, before compression. */
  readonly addedBytes: number;
}

/** Recent versions of restic retry an unreachable repository for a quarter of an hour. */
const openTimeoutMs = 120_000;

/**
 * Returns the repository's ID, once no exclusive lock is in the way of a backup.
 * @throws OperatingError `REPOSITORY_UNREACHABLE`, and those of `Restic`
 */
export async function openRepository(restic: Restic): Promise<string> {
  const config = await retryWhileLocked(restic, async () => {
    const signal = timeoutSignal(openTimeoutMs);
    return await restic.run(['cat', 'config'], { signal }).catch((cause: unknown) => {
      if (!signal.aborted) throw explainMissing(restic, cause);
      const text = `the repository ${redactUrls(restic.location)} did not answer within ${openTimeoutMs / 1000} s`;
      throw new OperatingError('REPOSITORY_UNREACHABLE', text, { cause });
    });
  });
  return (JSON.parse(config) as { readonly id: string }).id;
}

function explainMissing({ location }: Restic, cause: unknown): unknown {
  if (errorCodeOf(cause) !== 'REPOSITORY_MISSING') return cause;
  const text = isDirectory(location)
    ? `this machine has no repository in ${location}: check that its disk is mounted here`
    : `no repository was found at ${redactUrls(location)} (${errorMessageOf(cause)})`;
  return new OperatingError('REPOSITORY_MISSING', text, { cause });
}

/** It takes no lock, so it also works with read-only credentials and while a stale lock is in the repository. */
export async function readCatalog(restic: Restic): Promise<Catalog> {
  const output = await restic.run(['snapshots', '--json', '--no-lock', '--tag', ownTag]).catch((error: unknown) => {
    throw explainMissing(restic, error);
  });
  return parseCatalog((JSON.parse(output) as readonly ResticSnapshot[] | null) ?? []);
}

function backupArguments(clusterId: string, file: string, tags: readonly string[]): readonly string[] {
  const flags = ['--stdin', '--stdin-filename', file, '--host', clusterId, '--tag', tags.join()];
  return ['backup', '--json', '--quiet', ...flags];
}

/** @param open is called again if the repository was locked. What it returns must throw unless it is complete. */
export function storeStream(
  restic: Restic,
  { clusterId, run, subject }: RunLabel & { readonly subject: Subject },
  open: () => AsyncIterable<Uint8Array>,
): Promise<StoredStream> {
  return retryWhileLocked(restic, async () => {
    const label = { clusterId, run, streamId: randomBytes(8).toString('hex') };
    const progress = { sizeBytes: 0, hasEnded: false };
    async function* counted(): AsyncGenerator<Uint8Array> {
      for await (const chunk of open()) {
        progress.sizeBytes += chunk.length;
        yield chunk;
      }
      progress.hasEnded = true;
    }
    const args = backupArguments(clusterId, fileName(subject), streamTags(subject, label));
    const summary = parseSummary(await restic.run(args, { input: counted() }));
    const { sizeBytes, hasEnded } = progress;
    if (!hasEnded || summary.total_bytes_processed !== sizeBytes)
      throw new OperatingError('RESTIC_FAILED', 'restic has exited without storing the whole stream');
    return { ...label, sizeBytes, addedBytes: summary.data_added ?? 0 };
  });
}

function parseSummary(output: string): { readonly total_bytes_processed?: number; readonly data_added?: number } {
  return JSON.parse(/\{"message_type":"summary".*\}/.exec(output)?.[0] ?? '{}') as object;
}

/** Stores the receipt that makes a stream a backup. */
export async function confirmStream(
  restic: Restic,
  stored: StoredStream,
  { isEmpty }: Pick<Receipt, 'isEmpty'>,
): Promise<void> {
  const args = backupArguments(stored.clusterId, 'receipt', receiptTags({ ...stored, isEmpty }, stored));
  await retryWhileLocked(restic, () => restic.run(args, { input: Readable.from([Buffer.from('complete\n')]) }));
}

/** Yields the tar stream of a backup, and throws unless all of it was read. */
export async function* readBackup(restic: Restic, { id, subject, sizeBytes }: Backup): AsyncGenerator<Buffer> {
  let readBytes = 0;
  for await (const chunk of restic.stream(['dump', '--no-lock', '--quiet', id, `/${fileName(subject)}`])) {
    readBytes += chunk.length;
    yield chunk;
  }
  if (readBytes !== sizeBytes)
    throw new OperatingError('BACKUP_DAMAGED', `backup ${id} has ${readBytes} bytes instead of ${sizeBytes}`);
}

/** Removes snapshots and the data that only they use. @throws OperatingError `REPOSITORY_LOCKED` without waiting */
export async function forgetSnapshots(restic: Restic, ids: readonly string[]): Promise<void> {
  if (ids.length > 0) await retryWhileLocked(restic, () => restic.run(['forget', '--prune', '--quiet', ...ids]), 0);
}
