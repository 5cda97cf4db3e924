/** Reads the CPU seconds and the memory of processes from /proc. Linux only. */
import { closeSync, openSync, readFileSync, readSync, readdirSync, statSync, writeFileSync } from 'node:fs';

/** `USER_HZ`: the unit of the times in /proc/<pid>/stat, the same on every Linux that Node runs on. */
const ticksPerSecond = 100;

interface Stat {
  readonly pid: number;
  readonly parent: number;
  /** CPU time of the process and of its children that have ended. */
  readonly cpuSeconds: number;
}

/** Undefined when the process has ended. */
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
  // The name, in parentheses, may hold anything; from behind it the fields count from the third, the state.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const field = (number: number): number => Number(fields[number - 3]);
  return { pid, parent: field(4), cpuSeconds: (field(14) + field(15) + field(16) + field(17)) / ticksPerSecond };
}

/** CPU seconds, user and system, of everything that `ancestor` started, itself not counted. */
export function cpuSecondsBelow(ancestor: number): number {
  const stats = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((name) => statOf(Number(name)) ?? []);
  const secondsBelow = (pid: number): number =>
    stats
      .filter(({ parent }) => parent === pid)
      .reduce((sum, child) => sum + child.cpuSeconds + secondsBelow(child.pid), 0);
  return secondsBelow(ancestor);
}

/** CPU seconds, user and system, of a process and of its children that have ended. @throws Error when it has ended */
export function readCpuSeconds(pid: number): number {
  const stat = statOf(pid);
  if (!stat) throw new Error(`process ${pid} has ended`);
  return stat.cpuSeconds;
}

/** CPU seconds of this process's children that have ended. */
export function cpuSecondsOfEnded(): number {
  const text = readFileSync('/proc/self/stat', 'utf8');
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[13]) + Number(fields[14])) / ticksPerSecond;
}

/** The data that the process has written to file systems on a disk, pages that are not written out yet included. */
export function writtenMiB(pid: number): number {
  const [, bytes] = /^write_bytes: (\d+)$/m.exec(readProc(pid, 'io') ?? '') ?? [];
  if (bytes === undefined) throw new Error(`process ${pid} has ended, or the kernel does not tell what it wrote`);
  return Number(bytes) / 2 ** 20;
}

/** From now on the peak is counted anew. */
export function resetPeakRss(pid: number): void {
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
}

export function peakRssMiB(pid: number): number {
  const [, kibibytes] = /^VmHWM:\s+(\d+) kB$/m.exec(readProc(pid, 'status') ?? '') ?? [];
  if (kibibytes === undefined) throw new Error(`process ${pid} has ended`);
  return Number(kibibytes) / 1024;
}

/** Whether the process runs the same Node as this one. False when it has ended. */
export function runsNode(pid: number): boolean {
  return statSync(`/proc/${pid}/exe`, { throwIfNoEntry: false })?.ino === statSync(process.execPath).ino;
}

export interface Memory {
  /** Resident: shared pages count in each process that maps them. */
  readonly rssMiB: number;
  /** Proportional: shared pages are split among those who map them, so that a sum makes sense. */
  readonly pssMiB: number;
  /** The part of `rssMiB` that no file backs. */
  readonly anonymousMiB: number;
}

/** @throws Error when the process has ended */
export function readProcessMemory(pid: number): Memory {
  const memory = memoryOfRunning(pid);
  if (!memory) throw new Error(`process ${pid} has ended, or the kernel does not tell its memory`);
  return memory;
}

/** Undefined when the process has ended. */
export function memoryOfRunning(pid: number): Memory | undefined {
  const text = readProc(pid, 'smaps_rollup');
  if (!text) return undefined;
  const mebibytes = (name: string): number => Number(new RegExp(`^${name}: +(\\d+) kB$`, 'm').exec(text)?.[1]) / 1024;
  return { rssMiB: mebibytes('Rss'), pssMiB: mebibytes('Pss'), anonymousMiB: mebibytes('Anonymous') };
}

const pageBytes = 4096;

/**
 * The PSS that the processes would have together on a machine of their own. Their real PSS is less, because any other
 * Node process takes a share of the binary.
 */
export function pssAloneMiB(pids: readonly number[]): number {
  const filePages = new Set(pids.flatMap(filePagesOf));
  return pids.reduce((sum, pid) => sum + readProcessMemory(pid).anonymousMiB, (filePages.size * pageBytes) / 2 ** 20);
}

/** The resident pages of files that a process maps, each as device, inode and index. */
function filePagesOf(pid: number): readonly string[] {
  const mappings = (readProc(pid, 'maps') ?? '').matchAll(/^(\w+)-(\w+) \S+ (\w+) (\S+ [1-9]\d*) /gm);
  const pagemap = openSync(`/proc/${pid}/pagemap`, 'r');
  const pages = [...mappings].flatMap(([, start, end, offset, file]) => {
    const [first = 0, last = 0, skipped = 0] = [start, end, offset].map((hex) => Number(`0x${hex}`) / pageBytes);
    const entries = new BigUint64Array(last - first);
    readSync(pagemap, entries, 0, entries.byteLength, first * 8);
    // Bit 63: resident. Bit 61: not a private copy.
    return [...entries].flatMap((entry, page) => (entry >> 61n === 0b101n ? `${file} ${skipped + page}` : []));
  });
  closeSync(pagemap);
  return pages;
}
