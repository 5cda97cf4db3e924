/** Sends a volume's directory as a tar archive, and says whether that archive is the state of one instant. */
import { createHash } from 'node:crypto';
import type { VolumeAnswers } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';
import { type TreeWriters, findUnmatchedName, inspectTree, packInstant, packTree } from '@flotilla/linux';

/** Sends a chunk of an archive. Resolves when the receiver is ready for more. */
export type Send = (bytes: Buffer) => Promise<void>;

interface SenderOptions {
  /** Returns an unused path on the volumes' disk. */
  readonly scratchPath: () => string;
  readonly readSpare: () => { readonly bytes: number; readonly inodes: number };
  readonly clock: Clock;
}

interface ArchiveRequest {
  readonly path: string;
  readonly subdirectory: string | undefined;
  /** Undefined if no pod needs to be frozen. */
  readonly writers: TreeWriters | undefined;
  readonly send: Send;
  readonly signal: AbortSignal;
}

type Answer = VolumeAnswers['read'];
type Verdict = Pick<Answer, 'changes' | 'whyLive' | 'isWorthRepeating'>;

/** A volume up to this size is staged as a whole. */
const smallVolumeBytes = 2 ** 30;
/** In a larger volume, files of this age are not expected to change, and take no space on the stage. */
const settledMs = 3_600_000;

export function createArchiveSender({ scratchPath, readSpare, clock }: SenderOptions) {
  /** The volumes whose last copy was spoiled by the removal of an old file. Their next copy stages all files. */
  const unsettled = new Set<string>();

  return async ({ path, subdirectory, writers, send, signal }: ArchiveRequest): Promise<Answer> => {
    let tree = await inspectTree(path, signal, subdirectory);

    async function* packLive(): AsyncGenerator<Buffer, string> {
      const { fingerprint } = tree;
      const changes = yield* packTree(path, signal, subdirectory);
      tree = await inspectTree(path, signal, subdirectory);
      return changes || (tree.fingerprint === fingerprint ? '' : 'some files changed while others were read');
    }

    async function* pack(): AsyncGenerator<Buffer, Verdict> {
      if (!writers || !tree.footprint || tree.hasOverlongPath) return { changes: yield* packLive() };
      const { bytes } = tree.footprint;
      const stagesAll = (unsettled.delete(path) || bytes <= smallVolumeBytes) && 2 * bytes < readSpare().bytes;
      const settledBeforeMs = stagesAll ? 0 : clock.wallMs() - settledMs;
      const staging = { writers, stage: scratchPath(), readSpare, settledBeforeMs, clock, signal };
      const result = yield* packInstant(path, staging);
      if (result.type === 'declined') {
        const changes = (yield* packLive()) || (result.hasMappedFiles ? 'some files are mapped for writing' : '');
        return { changes, ...(changes !== '' && { whyLive: result.reason }) };
      }
      if (result.flaw === undefined) return { changes: '' };
      const isWorthRepeating = result.hasLostSettled === true;
      if (isWorthRepeating) unsettled.add(path);
      return { changes: result.flaw, whyLive: result.flaw, isWorthRepeating };
    }

    const hash = createHash('sha256');
    let verdict: Verdict = { changes: '' };
    const chunks = async function* (): AsyncGenerator<Buffer, void> {
      verdict = yield* pack();
    };
    for await (const chunk of chunks()) {
      hash.update(chunk);
      await send(chunk);
    }
    const unmatchedName = subdirectory === undefined ? undefined : await findUnmatchedName(path, signal, subdirectory);
    return {
      sha256: hash.digest('hex'),
      ...verdict,
      footprint: tree.footprint,
      ...(unmatchedName !== undefined && { unmatchedName }),
      ...(tree.hasOverlongPath && { whyNotRestorable: 'it contains a path of more than 4,095 bytes' }),
    };
  };
}
