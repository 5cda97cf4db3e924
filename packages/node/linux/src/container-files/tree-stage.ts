/**
 * Archives a tree as it was at one instant, while containers write to it.
 *
 * _Settled_ files, which have not changed for a while, go straight into the archive. All others are copied to a stage
 * on the same disk. The writers are then frozen while the stage catches up, and the stage ends the archive. A settled
 * file that changes after all appears twice, and `tar` keeps the later version. An archive can't express that a file
 * is gone, though, so the removal of a settled file spoils the copy.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type Clock, OperatingError, errorMessageOf, markHandled } from '@flotilla/base';
import { listMappedInodes } from '../freeze.ts';
import { perlProgram } from '../perl/programs.ts';
import { removeTree } from '../remove-tree.ts';
import { selectMembers } from './archive-parts.ts';
import { keptAttributes, packStage, packTree, startIn } from './tree-archive.ts';

export interface TreeWriters {
  /** Returns the processes that, with their descendants, may write to the tree now. */
  findRoots(): Promise<readonly number[]>;
  /** Runs `work` while those processes are stopped. Rejects if they can't be stopped for that long. */
  whileFrozen<T>(work: () => Promise<T>): Promise<T>;
}

interface StageOptions {
  readonly writers: TreeWriters;
  /** An unused path on the tree's file system. */
  readonly stage: string;
  /** Returns what the disk can still take. */
  readonly readSpare: () => { readonly bytes: number; readonly inodes: number };
  /** Files that were last changed before this time are settled. */
  readonly settledBeforeMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

type StageResult =
  /** Nothing was yielded. `hasMappedFiles` is true if a live copy could not notice all changes. */
  | { readonly type: 'declined'; readonly reason: string; readonly hasMappedFiles: boolean }
  /** A whole archive was yielded. It is the state of one instant unless there is a `flaw`. */
  | { readonly type: 'packed'; readonly flaw?: string; readonly hasLostSettled?: boolean };

/** No freeze is long enough to look at more entries. */
const maxEntries = 200_000;
/** The stage leaves this share of the spare space to the pods. */
const reservedShare = 0.2;
const spacePollMs = 100;
/** The receiver gets no data meanwhile, and must not take that for a stall. */
const maxStagingMs = 5 * 60_000;
/** The numbers of statx, readlinkat, fchownat, utimensat, listxattr, getxattr and setxattr. */
const systemCalls = process.arch === 'arm64' ? [291, 78, 54, 88, 11, 8, 5] : [332, 267, 260, 280, 194, 191, 188];

const failure = (text: string): OperatingError => new OperatingError('ARCHIVE_FAILED', text);

/** Starts `stage.pl`, which documents the commands. */
function startStager(directory: string, { stage, signal }: StageOptions) {
  const attributes = `^(${keptAttributes.join('|').replaceAll('.', '\\.').replaceAll('*', '.*')})$`;
  const args = ['-e', perlProgram('stage'), '--', '.', stage, String(maxEntries), attributes];
  const perl = startIn(directory, 'shift; exec perl "$@"', signal, { args: [...args, ...systemCalls.map(String)] });
  const answers = createInterface({ input: perl.stdout })[Symbol.asyncIterator]();
  return {
    async ask(command: string, ...words: readonly (string | number)[]): Promise<string> {
      perl.stdin.write(`${command} ${words.join(' ')}\n`);
      const answer = await answers.next();
      if (answer.done === true) throw failure((await perl.ended).messages || 'the staging was interrupted');
      return answer.value;
    },
    async stop(): Promise<void> {
      perl.kill();
      await Promise.allSettled([perl.ended]);
    },
  };
}

type Stager = ReturnType<typeof startStager>;

/** Yields an archive like `packTree`'s, on Linux only. */
export async function* packInstant(directory: string, options: StageOptions): AsyncGenerator<Buffer, StageResult> {
  const { writers, stage, readSpare, settledBeforeMs, signal } = options;
  mkdirSync(stage, { mode: 0o700 });
  const stager = startStager(directory, options);
  try {
    const mapped = listMappedInodes(await writers.findRoots());
    const words = (await stager.ask('scan', Math.floor(settledBeforeMs / 1000), mapped.join(' '))).split(' ');
    const [entries = 0, bytes = 0, mappings = 0] = words.slice(0, 3).map(Number);
    const settled = new Set(words.slice(3));
    const spare = readSpare();
    const declined = { type: 'declined', hasMappedFiles: mappings > 0 } as const;
    if (entries > maxEntries) return { ...declined, reason: 'it has too many files for a freeze' };
    if (bytes > spare.bytes * (1 - reservedShare) || entries - settled.size > spare.inodes * (1 - reservedShare))
      return { ...declined, reason: `the node lacks the space to stage ${Math.ceil(bytes / 1e6)} MB` };

    const unsent = new Set(settled);
    // The root comes first, as in every archive.
    if (settled.size > 0)
      yield* selectMembers(
        packTree(directory, signal),
        ({ path, isFile }) => path.toString() === './' || (isFile && unsent.delete(path.toString('hex'))),
      );
    const result = await catchUp(stager, options).catch((error: unknown) => {
      signal.throwIfAborted();
      return errorMessageOf(error);
    });
    await stager.stop();
    if (typeof result === 'string') {
      const isRest = ({ path }: { readonly path: Buffer }): boolean =>
        !settled.has(path.toString('hex')) || unsent.has(path.toString('hex'));
      yield* selectMembers(packTree(directory, signal), isRest);
      yield Buffer.alloc(1024);
      return { type: 'packed', flaw: result };
    }
    yield* packStage(join(stage, 'tree'), directory, signal);
    if (result.goneCount + unsent.size === 0) return { type: 'packed' };
    return { type: 'packed', flaw: 'a file was removed after it had been copied', hasLostSettled: true };
  } finally {
    await stager.stop();
    await removeTree(stage);
  }
}

/** Brings the stage to the state of one instant, and assembles its tree. */
async function catchUp(
  stager: Stager,
  { writers, readSpare, clock }: StageOptions,
): Promise<{ readonly goneCount: number }> {
  const reservedBytes = readSpare().bytes * reservedShare;
  const deadlineMs = clock.monotonicMs() + maxStagingMs;
  let obstacle: string | undefined;
  const watch = clock.every(spacePollMs, () => {
    if (readSpare().bytes < reservedBytes / 2) obstacle = 'the node ran out of space to stage its changes';
    if (clock.monotonicMs() > deadlineMs) obstacle = 'its changes took too long to stage';
    if (obstacle !== undefined) markHandled(stager.stop());
  });
  const update = async (): Promise<number> =>
    Number(await stager.ask('update', 0, listMappedInodes(await writers.findRoots()).join(' ')));
  const isUnchanged = async (): Promise<boolean> => (await stager.ask('verify')) === '1';
  try {
    await update();
    // The second update is the shorter one, and leaves less to do in the freeze. An idle tree needs no freeze.
    const isIdle = (await update()) === 0 && (await isUnchanged());
    if (!isIdle && !(await writers.whileFrozen(() => update().then(isUnchanged))))
      throw failure('a process outside its pods on this node writes to it');
    return { goneCount: Number(await stager.ask('assemble')) };
  } catch (error) {
    throw obstacle === undefined ? error : failure(obstacle);
  } finally {
    watch.cancel();
  }
}
