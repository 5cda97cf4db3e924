/** Reads the CPU seconds and the memory of processes from /proc. Linux only. */
import { closeSync, openSync, readFileSync, readSync, readdirSync, statSync, writeFileSync } from 'node:fs';

/**
 * `USER_HZ`, the number of clock ticks per second for the times in /proc/<pid>/stat. It is the same on every Linux
 * platform that Node.js supports.
 */
const ticksPerSecond = 100;

interface Stat {
  readonly pid: number;
  readonly parent: number;
  /** The CPU time of the process, including that of its children that have exited. */
  readonly cpuSeconds: number;
}

/** Reads the file `/proc/<pid>/<file>`. Returns undefined if the process has exited. */
function readProc(pid: number, file: string): string | undefined {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}

function statOf(pid: number): Stat | undefined {
  const text = readProc(pid, 'stat');
  if (text === undefined) return undefined;
  // The command name (field 2, in parentheses) may contain spaces and parentheses, so split only the text after the
  // last `)`. That text starts with field 3, the process state.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const field = (number: number): number => Number(fields[number - 3]);
  return { pid, parent: field(4), cpuSeconds: (field(14) + field(15) + field(16) + field(17)) / ticksPerSecond };
}

const allStats = (): readonly Stat[] =>
  readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((name) => statOf(Number(name)) ?? []);

export const childrenOf = (pid: number): readonly number[] =>
  allStats().flatMap((stat) => (stat.parent === pid ? stat.pid : []));

/** Returns the total CPU seconds (user and system) of all descendants of `ancestor`, excluding `ancestor` itself. */
export function cpuSecondsBelow(ancestor: number): number {
  const stats = allStats();
  const secondsBelow = (pid: number): number =>
    stats
      .filter(({ parent }) => parent === pid)
      .reduce((sum, child) => sum + child.cpuSeconds + secondsBelow(child.pid), 0);
  return secondsBelow(ancestor);
}

/**
 * Returns the CPU seconds (user and system) of a process, including those of its children that have exited.
 * @throws Error if the process has exited
 */
export function readCpuSeconds(pid: number): number {
  const stat = statOf(pid);
  if (!stat) throw new Error(`process ${pid} has exited`);
  return stat.cpuSeconds;
}

/**
 * Returns the CPU time of a process's running threads. It is finer than {@link readCpuSeconds}, which counts in steps of
 * 10 ms.
 * @throws Error if the process has exited
 */
export function readCpuMs(pid: number): number {
  if (!statOf(pid)) throw new Error(`process ${pid} has exited`);
  const nanoseconds = (thread: string): number => Number.parseInt(readProc(pid, `task/${thread}/schedstat`) ?? '0', 10);
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + nanoseconds(thread), 0) / 1e6;
}

/** Returns the total CPU seconds of the current process's children that have exited. */
export function cpuSecondsOfEnded(): number {
  const text = readFileSync('/proc/self/stat', 'utf8');
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[13]) + Number(fields[14])) / ticksPerSecond;
}

/**
 * Returns the MiB that a process has written to disk-backed file systems, including dirty pages that have not been
 * flushed yet.
 */
export function writtenMiB(pid: number): number {
  const [, bytes] = /^write_bytes: (\d+)$/m.exec(readProc(pid, 'io') ?? '') ?? [];
  if (bytes === undefined)
    throw new Error(`process ${pid} has exited, or the kernel does not report its I/O statistics`);
  return Number(bytes) / 2 ** 20;
}

/** Resets the kernel's record of a process's peak RSS, so that `peakRssMiB` reports the peak since this call. */
export function resetPeakRss(pid: number): void {
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
}

export function peakRssMiB(pid: number): number {
  const [, kibibytes] = /^VmHWM:\s+(\d+) kB$/m.exec(readProc(pid, 'status') ?? '') ?? [];
  if (kibibytes === undefined) throw new Error(`process ${pid} has exited`);
  return Number(kibibytes) / 1024;
}

/** Returns true if the process runs the same Node.js binary as the current process. Returns false if it has exited. */
export function runsNode(pid: number): boolean {
  return statSync(`/proc/${pid}/exe`, { throwIfNoEntry: false })?.ino === statSync(process.execPath).ino;
}

export interface Memory {
  /** The resident set size. Shared pages are counted in full for every process that maps them. */
  readonly rssMiB: number;
  /**
   * The proportional set size. Shared pages are divided among the processes that map them, so the values of several
   * processes can be added up.
   */
  readonly pssMiB: number;
  /** The part of `rssMiB` that is anonymous memory, which is not backed by a file. */
  readonly anonymousMiB: number;
}

/**
 * Reads the memory use of a process.
 * @throws Error if the process has exited
 */
export function readProcessMemory(pid: number): Memory {
  const memory = memoryOfRunning(pid);
  if (!memory) throw new Error(`process ${pid} has exited, or the kernel does not report its memory use`);
  return memory;
}

/** Reads the memory use of a process. Returns undefined if the process has exited. */
export function memoryOfRunning(pid: number): Memory | undefined {
  const text = readProc(pid, 'smaps_rollup');
  if (!text) return undefined;
  const mebibytes = (name: string): number => Number(new RegExp(`^${name}: +(\\d+) kB$`, 'm').exec(text)?.[1]) / 1024;
  return { rssMiB: mebibytes('Rss'), pssMiB: mebibytes('Pss'), anonymousMiB: mebibytes('Anonymous') };
}

const pageBytes = 4096;

/**
 * Returns the total PSS that the given processes would have if nothing else ran on the machine. Their actual PSS is
 * lower, because other Node.js processes share the pages of the binary.
 */
export function pssAloneMiB(pids: readonly number[]): number {
  const filePages = new Set(pids.flatMap(filePagesOf));
  return pids.reduce((sum, pid) => sum + readProcessMemory(pid).anonymousMiB, (filePages.size * pageBytes) / 2 ** 20);
}

/**
 * Returns an ID for each resident file-backed page of a process, made of the file's device and inode and the page's
 * index in the file.
 */
function filePagesOf(pid: number): readonly string[] {
  const mappings = (readProc(pid, 'maps') ?? '').matchAll(/^(\w+)-(\w+) \S+ (\w+) (\S+ [1-9]\d*) /gm);
  const pagemap = openSync(`/proc/${pid}/pagemap`, 'r');
  const pages = [...mappings].flatMap(([, start, end, offset, file]) => {
    const [first = 0, last = 0, skipped = 0] = [start, end, offset].map((hex) => Number(`0x${hex}`) / pageBytes);
    const entries = new BigUint64Array(last - first);
    readSync(pagemap, entries, 0, entries.byteLength, first * 8);
    // Select the pagemap entries with bit 63 (page is resident) and bit 61 (page is file-backed or shared, not a
    // private copy) set.
    return [...entries].flatMap((entry, page) => (entry >> 61n === 0b101n ? `${file} ${skipped + page}` : []));
  });
  closeSync(pagemap);
  return pages;
}
