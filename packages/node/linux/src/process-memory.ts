/**
 * The memory of processes that the kernel could not reclaim: anonymous pages, shared memory, locked pages and page tables.
 * The pages of a mapped file on a disk are a cache, and do not count. Swapped pages do count, because a container in a
 * cgroup gets no swap, and a leak would otherwise hide there.
 */
import { errorCodeOf } from '@flotilla/base';
import { readScript, runProgram } from '@flotilla/base/child-process';
import { kcmpSyscall } from './platform.ts';
import { readProcFile } from './process-table.ts';
import { toolEnvironment } from './tools.ts';

export interface UnreclaimableMemory {
  /** A page that several processes share counts for each of them in part. */
  readonly totalBytes: number;
  /** The part of the total that is in files on a tmpfs, memfds, System V segments and shared anonymous mappings. */
  readonly sharedBytes: number;
}

/** An upper bound of `measureUnreclaimableMemory` that is cheap to read, because shared pages count in full. */
export function maxUnreclaimableBytes(pid: number): number {
  const status = readSizes(`/proc/${pid}/status`);
  return total(status, ['RssAnon', 'RssShmem', 'VmSwap', 'VmPTE', 'VmLck']);
}

/** Makes the kernel walk the process's page tables. Returns zeros if the process is gone. */
export function measureUnreclaimableMemory(pid: number): UnreclaimableMemory {
  const rollup = readSizes(`/proc/${pid}/smaps_rollup`);
  const status = readSizes(`/proc/${pid}/status`);
  const pageTableBytes = status.get('VmPTE') ?? 0;
  const anonymousBytes = rollup.get('Pss_Anon');
  if (anonymousBytes === undefined) {
    // Linux is older than 5.3, or the process belongs to another user.
    const proportionalBytes = rollup.has('Pss') ? total(rollup, ['Pss', 'SwapPss']) : Infinity;
    const bytes = Math.min(total(status, ['RssAnon', 'RssShmem', 'VmSwap']), proportionalBytes);
    return { totalBytes: bytes + pageTableBytes, sharedBytes: status.get('RssShmem') ?? 0 };
  }
  // Allocators give pages back with MADV_FREE, and the kernel takes them only when it needs them. LazyFree is not proportional.
  const freedShare = (rollup.get('LazyFree') ?? 0) / (rollup.get('Anonymous') || Infinity);
  const sharedBytes = rollup.get('Pss_Shmem') ?? 0;
  // Locked pages may be anonymous or of a file, and the kernel does not say which.
  const residentBytes = Math.max(anonymousBytes * (1 - freedShare) + sharedBytes, rollup.get('Locked') ?? 0);
  return { totalBytes: Math.round(residentBytes) + (rollup.get('SwapPss') ?? 0) + pageTableBytes, sharedBytes };
}

const compareAddressSpaces = readScript(new URL('./address-spaces.pl', import.meta.url));

/**
 * Returns one process for each address space. A child of `vfork` or `posix_spawn` shares that of its parent until it calls
 * `exec`, and /proc shows all of the memory for both. Returns all processes if Perl can't be started to compare them.
 */
export async function distinctAddressSpaces(pids: readonly number[]): Promise<readonly number[]> {
  if (pids.length < 2) return pids;
  const argv = ['perl', '-e', compareAddressSpaces, '--', String(kcmpSyscall), ...pids.map(String)];
  try {
    const { code, stdout } = await runProgram(argv, { env: toolEnvironment() });
    return code === 0 ? (stdout.match(/\d+/g) ?? []).map(Number) : pids;
  } catch (error) {
    // Perl is not installed, or the container has left no memory or pid for it. Its limit must hold all the same.
    if (errorCodeOf(error) === undefined) throw error;
    return pids;
  }
}

/** All files on a tmpfs, memfds, System V segments and shared anonymous mappings. */
export function machineSharedMemoryBytes(): number {
  return readSizes('/proc/meminfo').get('Shmem') ?? 0;
}

/** The bytes of each line such as `Pss:   120 kB`. Empty if the file can't be read. */
function readSizes(path: string): ReadonlyMap<string, number> {
  const lines = [...(readProcFile(path) ?? '').matchAll(/^(\w+):\s+(\d+) kB$/gm)];
  return new Map(lines.map(([, name = '', kibibytes]) => [name, Number(kibibytes) * 1024]));
}

function total(sizes: ReadonlyMap<string, number>, names: readonly string[]): number {
  return names.reduce((sum, name) => sum + (sizes.get(name) ?? 0), 0);
}
