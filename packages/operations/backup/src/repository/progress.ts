/**
 * Notices that a restic process has hung. restic may work for hours without printing anything, so its progress is
 * measured by the bytes that it reads and writes, on pipes, files and sockets alike.
 */
import { readFileSync } from 'node:fs';
import { tolerate } from '@flotilla/base';

/** More than an idle restic transfers to renew its lock. */
const minProgressBytes = 64 * 1024;
const checksPerLimit = 8;

export interface StallWatch {
  /** Restarts the time limit, and multiplies it by `factor` until the next call. */
  restart(factor?: number): void;
  close(): void;
}

/** Returns 0 if the process has ended, or if the kernel does not count its I/O. */
function countTransferredBytes(pid: number): number {
  const counters = tolerate(['ENOENT', 'ESRCH', 'EACCES'], () => readFileSync(`/proc/${pid}/io`, 'utf8'));
  if (counters === undefined) return 0;
  const [, read, written] = /rchar: (\d+)\nwchar: (\d+)/.exec(counters) ?? [];
  return Number(read) + Number(written);
}

export function watchForStall(
  pid: number,
  { limitMs, onStall }: { readonly limitMs: number; readonly onStall: (idleMs: number) => void },
): StallWatch {
  let [idleChecks, seenBytes, factor] = [0, 0, 1];
  const timer = setInterval(() => {
    const bytes = countTransferredBytes(pid);
    if (bytes - seenBytes >= minProgressBytes) [idleChecks, seenBytes] = [0, bytes];
    else if (++idleChecks === checksPerLimit * factor) onStall(limitMs * factor);
  }, limitMs / checksPerLimit);
  return {
    restart(next = 1) {
      [idleChecks, factor] = [0, next];
    },
    close: () => clearInterval(timer),
  };
}
