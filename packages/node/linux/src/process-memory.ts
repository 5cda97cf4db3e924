/**
 * Measures the memory of processes that the kernel cannot reclaim: anonymous pages, shared memory, locked pages and
 * page tables. Pages of files mapped from disk are only a cache, and are not counted. Swapped-out pages are counted,
 * because a container in a cgroup gets no swap, and a memory leak would otherwise be hidden in swap.
 */
import { errorCodeOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { perlProgram } from './perl/programs.ts';
import { kcmpSyscall } from './platform.ts';
import { readProcFile } from './process-table.ts';
import { toolEnvironment } from './tools.ts';

export interface UnreclaimableMemory {
  /** The total unreclaimable memory. A page that several processes share is divided proportionally among them. */
  readonly totalBytes: number;
  /**
   * The part of `totalBytes` that is shared memory: tmpfs files, memfds, System V segments and shared anonymous
   * mappings.
   */
  readonly sharedBytes: number;
}

/**
 * Returns an upper bound of `measureUnreclaimableMemory` for a process. It is cheaper to read, because shared pages are
 * counted in full instead of proportionally.
 */
export function maxUnreclaimableBytes(pid: number): number {
  const status = readSizes(`/proc/${pid}/status`);
  return total(status, ['RssAnon', 'RssShmem', 'VmSwap', 'VmPTE', 'VmLck']);
}

/**
 * Measures the unreclaimable memory of a process. This is expensive, because the kernel walks the process's page
 * tables. Returns zeros if the process has exited.
 */
export function measureUnreclaimableMemory(pid: number): UnreclaimableMemory {
  const rollup = readSizes(`/proc/${pid}/smaps_rollup`);
  const status = readSizes(`/proc/${pid}/status`);
  const pageTableBytes = status.get('VmPTE') ?? 0;
  const anonymousBytes = rollup.get('Pss_Anon');
  if (anonymousBytes === undefined) {
    // `Pss_Anon` is missing if Linux is older than 5.3 or the process belongs to another user. Fall back to the
    // resident sizes.
    const proportionalBytes = rollup.has('Pss') ? total(rollup, ['Pss', 'SwapPss']) : Infinity;
    const bytes = Math.min(total(status, ['RssAnon', 'RssShmem', 'VmSwap']), proportionalBytes);
    return { totalBytes: bytes + pageTableBytes, sharedBytes: status.get('RssShmem') ?? 0 };
  }
  // Pages that an allocator has released with MADV_FREE stay resident until the kernel needs them, so they are
  // subtracted. LazyFree is not proportional like Pss, so it is applied as a fraction of the anonymous pages.
  const freedShare = (rollup.get('LazyFree') ?? 0) / (rollup.get('Anonymous') || Infinity);
  const sharedBytes = rollup.get('Pss_Shmem') ?? 0;
  // Take the maximum rather than the sum, because the kernel does not report whether locked pages are anonymous
  // (already counted) or file-backed.
  const residentBytes = Math.max(anonymousBytes * (1 - freedShare) + sharedBytes, rollup.get('Locked') ?? 0);
  return { totalBytes: Math.round(residentBytes) + (rollup.get('SwapPss') ?? 0) + pageTableBytes, sharedBytes };
}

/**
 * Returns one PID for each distinct address space among the given processes. A child of `vfork` or `posix_spawn` shares
 * its parent's address space until it calls `exec`, and /proc shows all of that memory for both. Returns all PIDs if
 * the Perl helper that compares them cannot be started.
 */
export async function distinctAddressSpaces(pids: readonly number[]): Promise<readonly number[]> {
  if (pids.length < 2) return pids;
  const argv = ['perl', '-e', perlProgram('address-spaces'), '--', String(kcmpSyscall), ...pids.map(String)];
  try {
    const { code, stdout } = await runProgram(argv, { env: toolEnvironment() });
    return code === 0 ? (stdout.match(/\d+/g) ?? []).map(Number) : pids;
  } catch (error) {
    // The Perl helper could not start: Perl is not installed, or the container that is being measured has used up the
    // memory or PIDs. Return `pids` unfiltered, because that container's memory limit must still be enforced.
    if (errorCodeOf(error) === undefined) throw error;
    return pids;
  }
}

/** Returns the machine's total shared memory: tmpfs files, memfds, System V segments and shared anonymous mappings. */
export function machineSharedMemoryBytes(): number {
  return readSizes('/proc/meminfo').get('Shmem') ?? 0;
}

/**
 * Parses a /proc file with lines such as `Pss:   120 kB` into a map from name to bytes. The map is empty if the file
 * cannot be read.
 */
function readSizes(path: string): ReadonlyMap<string, number> {
  const lines = [...(readProcFile(path) ?? '').matchAll(/^(\w+):\s+(\d+) kB$/gm)];
  return new Map(lines.map(([, name = '', kibibytes]) => [name, Number(kibibytes) * 1024]));
}

function total(sizes: ReadonlyMap<string, number>, names: readonly string[]): number {
  return names.reduce((sum, name) => sum + (sizes.get(name) ?? 0), 0);
}
