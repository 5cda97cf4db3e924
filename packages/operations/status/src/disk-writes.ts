/**
 * Tests a node's disks by writing to them. A call that hangs in the kernel occupies one of the process's four I/O
 * threads, so the directories are tried one at a time, and concurrent reports share one round.
 */
import { randomUUID } from 'node:crypto';
import { constants } from 'node:fs';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { type Clock, endAfter, errorCodeOf, errorMessageOf, unlessAborted } from '@flotilla/base';
import { type WatchedDirectory, listMounts } from './disks.ts';
import type { WriteReport } from './node-report.ts';

/** The times after which a step counts as hung. A busy disk may take long to flush, but soon accepts a buffered write. */
const hungAfterMs = { write: 7_000, flush: 60_000 };
/** Linux's `O_TMPFILE`, which Node does not define. */
const unnamedFile = 0o20_000_000 | constants.O_DIRECTORY;

interface Progress {
  readonly failures: WriteReport['failures'][number][];
  step?: { readonly path: string; readonly name: keyof typeof hungAfterMs; readonly sinceMs: number } | undefined;
}

/** Returns a function that writes a block in each existing directory, and reports at the latest when its signal is aborted. */
export function createDiskWriter(
  clock: Clock,
  openFile = openUnnamed,
): (directories: readonly WatchedDirectory[], signal: AbortSignal) => Promise<WriteReport> {
  const writeAll = async (pending: WatchedDirectory[], progress: Progress): Promise<void> => {
    const flushedDevices = new Set<number>();
    const write = async (file: FileHandle, path: string): Promise<void> => {
      await file.write(Buffer.alloc(4096, 1));
      const { dev } = await file.stat();
      progress.step = { path, name: 'flush', sinceMs: clock.monotonicMs() };
      if (!flushedDevices.has(dev)) await file.datasync();
      flushedDevices.add(dev);
    };
    for (const directory of pending) {
      const { path } = directory;
      progress.step = { path, name: 'write', sinceMs: clock.monotonicMs() };
      try {
        const file = await openFile(path);
        await write(file, path).catch((error: unknown) => endAfter(error, [() => file.close()]));
        await file.close();
        pending.push(...(await listMounts(directory)));
      } catch (error) {
        if (errorCodeOf(error) !== 'ENOENT')
          progress.failures.push({ path, reason: errorMessageOf(error).replace(/,.*/s, '') });
      }
    }
    progress.step = undefined;
  };
  let latest: Progress = { failures: [] };
  let round = Promise.resolve();
  return async (directories, signal) => {
    if (!latest.step) round = writeAll([...directories], (latest = { failures: [] }));
    const progress = latest;
    await Promise.allSettled([unlessAborted(round, signal)]);
    const { step, failures } = progress;
    if (!step) return { failures, isComplete: true };
    const waitedMs = clock.monotonicMs() - step.sinceMs;
    const hung = { path: step.path, reason: `it has hung for ${Math.round(waitedMs / 1000)} s` };
    return { failures: [...failures, ...(waitedMs < hungAfterMs[step.name] ? [] : [hung])], isComplete: false };
  };
}

/** Opens a file without a name, which no backup sees and no crash leaves behind. */
async function openUnnamed(directory: string): Promise<FileHandle> {
  try {
    if (process.platform === 'linux') return await open(directory, unnamedFile | constants.O_WRONLY, 0o600);
  } catch (error) {
    if (!['ENOTSUP', 'EISDIR', 'EINVAL'].includes(errorCodeOf(error) ?? '')) throw error;
  }
  const path = join(directory, `.flotilla-status-${randomUUID()}`);
  const file = await open(path, 'wx', 0o600);
  await unlink(path).catch((error: unknown) => endAfter(error, [() => file.close()]));
  return file;
}
