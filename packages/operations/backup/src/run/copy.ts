/** Copies one tar stream into the repository during a backup run, and reports the progress. */
import { isEmptyArchive } from '@flotilla/linux';
import { type Receipt, type Subject, describeSubject } from '../repository/catalog.ts';
import { type RunLabel, type StoredStream, confirmStream, storeStream } from '../repository/repository.ts';
import type { Restic } from '../repository/restic.ts';
import type { BackupLock } from '../schedule/lock.ts';
import type { BackupSession, ServerContext } from './session.ts';

/** The context of one backup run. Its signal is aborted when the run is interrupted or the backup lock is lost. */
export interface RunContext extends BackupSession, RunLabel, Pick<Receipt, 'occasion'> {
  readonly lock: BackupLock;
  readonly restic: Restic;
  /** Shortens the time that a copy waits for a locked repository. */
  readonly lockWaitMs?: number | undefined;
}

export interface Copy extends StoredStream, Receipt {
  readonly subject: Subject;
}

const progressMs = 10_000;
/**
 * The number of bytes kept from the start of a tar stream to detect an empty volume. It is enough for the root
 * directory's headers, including its extended attributes.
 */
const headBytes = 128 * 1024;

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;

/**
 * Copies a tar stream into the repository. The copy counts as a backup only after `confirmCopy` has been called.
 * @param open returns the tar stream, which must throw if it is incomplete
 */
export async function copyToRepository(
  context: RunContext,
  subject: Subject,
  open: (signal: AbortSignal) => AsyncIterable<Uint8Array>,
): Promise<Copy> {
  const { restic, clusterId, run, lockWaitMs } = context;
  const ended = new AbortController();
  const signal = AbortSignal.any([context.signal, ended.signal]);
  let head = Buffer.alloc(0);
  async function* source(): AsyncGenerator<Uint8Array> {
    head = Buffer.alloc(0);
    for await (const chunk of open(signal)) {
      if (head.length < headBytes) head = Buffer.concat([head, chunk.subarray(0, headBytes - head.length)]);
      yield chunk;
    }
  }
  try {
    const title = `backing up ${describeSubject(subject)}`;
    const stored = await storeStream(
      restic,
      { clusterId, run, subject },
      () => showProgress(source(), title, context),
      lockWaitMs,
    );
    return { ...stored, subject, isEmpty: isEmptyArchive(head) };
  } finally {
    ended.abort();
  }
}

export async function confirmCopy({ restic, occasion, report }: RunContext, copy: Copy): Promise<void> {
  await confirmStream(restic, copy, { ...copy, occasion });
  const size = copy.isEmpty
    ? 'it is empty'
    : `${megabytes(copy.sizeBytes)}, of which ${megabytes(copy.addedBytes)} are new`;
  report(`backed up ${describeSubject(copy.subject)}: ${size}`);
}

export async function* showProgress<Chunk extends Uint8Array>(
  chunks: AsyncIterable<Chunk>,
  title: string,
  { clock, report }: Pick<ServerContext, 'clock' | 'report'>,
): AsyncGenerator<Chunk> {
  let [bytes, shownMs] = [0, clock.monotonicMs()];
  for await (const chunk of chunks) {
    bytes += chunk.length;
    if (clock.monotonicMs() - shownMs > progressMs) {
      shownMs = clock.monotonicMs();
      report(`${title}: ${megabytes(bytes)} so far`);
    }
    yield chunk;
  }
}
