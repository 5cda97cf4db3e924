/**
 * Tells a slow program from a hung one. `du`, `sync` and an unpacking `tar` print nothing while they work, so the
 * kernel's counters are the only evidence: a process that is stopped, or waits for a dead disk, is never scheduled.
 */
import { statSync } from 'node:fs';
import type { spawn } from '@flotilla/base/child-process';
import { listDescendants, readProcFile } from '../process-table.ts';

/** Returns a text that changes while a process works. */
export type ActivityProbe = (pid: number) => string;

const probes = new WeakMap<AbortSignal, Set<() => string>>();

/**
 * Returns a text that changes while any program works that an archive function has started with this very signal.
 * Outside Linux, every program that has not exited counts as working.
 */
export function readProgramActivity(signal: AbortSignal): string {
  return [...(probes.get(signal) ?? [])].map((read) => read()).join();
}

export function trackActivity(
  child: ReturnType<typeof spawn>,
  signal: AbortSignal,
  probe: ActivityProbe = probeScheduling,
): void {
  const { pid } = child;
  if (pid === undefined) return;
  const read = (): string => (process.platform === 'linux' ? probe(pid) : String(process.uptime()));
  probes.set(signal, (probes.get(signal) ?? new Set<() => string>()).add(read));
  child.once('exit', () => probes.get(signal)?.delete(read));
}

const readStatus = (pid: number): string => readProcFile(`/proc/${pid}/status`) ?? '';

function probeScheduling(pid: number): string {
  return [pid, ...listDescendants(pid)].map((one) => [one, readStatus(one).match(/ctxt_switches:.*/g)]).join();
}

/** The writes of the whole machine count only in steps of this many pages, because some log always trickles. */
const machineWriteStepPages = 16_384;

/** `sync` sleeps while the kernel writes, so its progress is that of the disk. */
export function createSyncProbe(directory: string): ActivityProbe {
  const dev = statSync(directory, { throwIfNoEntry: false })?.dev ?? 0;
  const device = `${(dev >>> 8) & 0xfff}:${(dev & 0xff) | ((dev >>> 12) & 0xfff00)}`;
  return (pid) => {
    if (!/^State:\s+D/m.test(readStatus(pid))) return probeScheduling(pid);
    const writtenSectors = readProcFile(`/sys/dev/block/${device}/stat`)?.trim().split(/\s+/)[6];
    if (writtenSectors !== undefined) return writtenSectors;
    // The device numbers of Btrfs, ZFS and NFS belong to no disk.
    const writtenPages = Number(/^nr_written (\d+)/m.exec(readProcFile('/proc/vmstat') ?? '')?.[1]);
    return String(Math.floor(writtenPages / machineWriteStepPages));
  };
}
