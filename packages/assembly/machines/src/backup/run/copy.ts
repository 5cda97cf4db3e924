/** Copies one stream into the repository during a backup run, and shows its progress. */
import { isEmptyArchive } from '@flotilla/linux';
import { type Subject, describeSubject } from '../repository/catalog.ts';
import { type RunLabel, type StoredStream, confirmStream, storeStream } from '../repository/repository.ts';
import type { Restic } from '../repository/restic.ts';
import type { BackupLock } from '../schedule/lock.ts';
import type { BackupSession, ServerContext } from './session.ts';

/** Its signal is aborted by an interrupt, and by the loss of the lock. */
export interface RunContext extends BackupSession, RunLabel {
  readonly lock: BackupLock;
  readonly restic: Restic;
}

export interface Copy extends StoredStream {
  readonly subject: Subject;
  readonly isEmpty: boolean;
}

const progressMs = 10_000;
/** Enough for the headers of a volume's root directory, which include its extended attributes. */
const headBytes = 128 * 1024;

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;

/** The copy is no backup until `confirmCopy`. @param open returns a tar stream that throws unless it is complete */
export async function copyToRepository(
  context: RunContext,
  subject: Subject,
  open: (signal: AbortSignal) => AsyncIterable<Uint8Array>,
): Promise<Copy> {
  const { restic, clusterId, run } = context;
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
    const stored = await storeStream(restic, { clusterId, run, subject }, () => showProgress(source(), title, context));
    return { ...stored, subject, isEmpty: isEmptyArchive(head) };
  } finally {
    ended.abort();
  }
}

export async function confirmCopy({ restic, report }: RunContext, copy: Copy): Promise<void> {
  await confirmStream(restic, copy, copy);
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
