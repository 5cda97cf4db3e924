/** Finds deleted files that still use space because a process has them open or mapped. `du` cannot find such files. */
import { open, readFile, readdir, readlink, stat, statfs } from 'node:fs/promises';
import { tolerateAsync } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { type MachineMount, parseMounts } from './machine-mounts.ts';
import { perlProgram } from './perl/programs.ts';
import { kcmpSyscall } from './platform.ts';
import { listThreadIds } from './process-table.ts';
import { toolEnvironment } from './tools.ts';

export interface UnlinkedFile {
  /** Identifies the file, as `DEVICE:INODE`. */
  readonly id: string;
  readonly bytes: number;
  /** True if the file is on a tmpfs or is a memfd. */
  readonly isInMemory: boolean;
  /** True if the file is an attached System V shared memory segment. */
  readonly isSegment: boolean;
  /** The path that the file had before it was deleted, as the process saw it. */
  readonly path: string;
  /** The mount, in the process's mount namespace, through which the file was opened. Undefined for a memfd. */
  readonly mount: MachineMount | undefined;
}

const tmpfsMagic = 0x01_02_19_94;
/** The Linux open(2) flag that opens a file without requiring read permission. */
export const O_PATH = 0o10_000_000;

/**
 * Returns the deleted files that the given processes hold open or mapped, each file once. Files that are mapped but no
 * longer open are found only when running as root.
 */
export async function findUnlinkedFiles(pids: readonly number[]): Promise<readonly UnlinkedFile[]> {
  const files = new Map<string, UnlinkedFile>();
  for (const pid of await descriptorHolders(pids)) {
    for (const link of await linksOf(pid)) {
      const found = await ifPossible(stat(link));
      if (found?.isFile() !== true || found.nlink > 0) continue;
      const id = `${found.dev}:${found.ino}`;
      if (files.has(id)) continue;
      const origin = await ifPossible(originOf(pid, link));
      if (origin) files.set(id, { ...origin, id, bytes: found.blocks * 512 });
    }
  }
  return [...files.values()];
}

/**
 * Returns the IDs whose descriptor tables must be searched: the given processes, and those of their threads that have a
 * separate table. All threads are returned only if the tables cannot be compared, because rereading a shared table for
 * each of a JVM's threads is slow.
 */
async function descriptorHolders(pids: readonly number[]): Promise<ReadonlySet<number>> {
  const threads = pids.flatMap(listThreadIds);
  if (threads.every((id) => pids.includes(id))) return new Set(pids);
  const argv = ['perl', '-e', perlProgram('descriptor-tables'), '--', String(kcmpSyscall), ...threads.map(String)];
  const compared = await ifPossible(runProgram(argv, { env: toolEnvironment() }));
  return new Set([...pids, ...(compared?.code === 0 ? (compared.stdout.match(/\d+/g) ?? []).map(Number) : threads)]);
}

async function linksOf(pid: number): Promise<readonly string[]> {
  const descriptors = (await ifPossible(readdir(`/proc/${pid}/fd`))) ?? [];
  const maps = (await ifPossible(readFile(`/proc/${pid}/maps`, 'latin1'))) ?? '';
  // Strip leading zeros from the addresses, because the names in /proc/PID/map_files have none.
  const ranges = [...maps.matchAll(/^0*(\w+)-0*(\w+) .* \(deleted\)$/gm)].map(([, start, end]) => `${start}-${end}`);
  return [
    ...descriptors.map((fd) => `/proc/${pid}/fd/${fd}`),
    ...ranges.map((range) => `/proc/${pid}/map_files/${range}`),
  ];
}

async function originOf(pid: number, link: string): Promise<Omit<UnlinkedFile, 'id' | 'bytes'>> {
  const file = await open(link, O_PATH);
  try {
    const id = Number(/^mnt_id:\s*(\d+)/m.exec(await readFile(`/proc/self/fdinfo/${file.fd}`, 'utf8'))?.[1]);
    const { type, blocks } = await statfs(link);
    const path = (await ifPossible(readlink(link))) ?? '';
    const mount = parseMounts(await readFile(`/proc/${pid}/mountinfo`, 'utf8')).find((one) => one.id === id);
    const isInMemory = type === tmpfsMagic;
    // The name alone proves nothing, because any file can be named like a System V segment. A real segment is on the
    // kernel's internal tmpfs, which has no size and is not mounted anywhere.
    const isSegment = isInMemory && blocks === 0 && mount === undefined && /^\/SYSV[\da-f]{8} \(deleted\)$/.test(path);
    return { isInMemory, isSegment, path, mount };
  } finally {
    await file.close();
  }
}

/**
 * Returns the result of a /proc access, or undefined if the process or file has disappeared, belongs to another user,
 * or has a path that is too long to read.
 */
async function ifPossible<T>(answer: Promise<T>): Promise<T | undefined> {
  return await tolerateAsync(['ENOENT', 'ESRCH', 'EINVAL', 'EACCES', 'EPERM', 'ENAMETOOLONG'], () => answer);
}
