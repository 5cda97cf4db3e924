/** Files that have no name but still take space, because a process has them open or mapped. `du` cannot find them. */
import { open, readFile, readdir, readlink, stat, statfs } from 'node:fs/promises';
import { errorCodeOf } from '@flotilla/base';
import { readScript, runProgram } from '@flotilla/base/child-process';
import { type MachineMount, parseMounts } from './machine-mounts.ts';
import { kcmpSyscall } from './platform.ts';
import { listThreadIds } from './process-table.ts';
import { toolEnvironment } from './tools.ts';

export interface UnlinkedFile {
  /** Device and inode. */
  readonly id: string;
  readonly bytes: number;
  /** True on a tmpfs, and for a memfd. */
  readonly isInMemory: boolean;
  /** True for an attached System V segment. */
  readonly isSegment: boolean;
  /** Its last path, as the process saw it. */
  readonly path: string;
  /** The process's mount through which it was opened. Undefined for a memfd. */
  readonly mount: MachineMount | undefined;
}

const tmpfsMagic = 0x01_02_19_94;
/** Opens a file without needing the right to read it. */
export const O_PATH = 0o10_000_000;

/** Each file is listed once. Only root finds those that are mapped but no longer open. */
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

const compareTables = readScript(new URL('./descriptor-tables.pl', import.meta.url));

/**
 * The processes, and their threads that have a descriptor table of their own. Reading the shared one again for each of a
 * JVM's threads would be slow, so that is done only where they can't be compared.
 */
async function descriptorHolders(pids: readonly number[]): Promise<ReadonlySet<number>> {
  const threads = pids.flatMap(listThreadIds);
  if (threads.every((id) => pids.includes(id))) return new Set(pids);
  const argv = ['perl', '-e', compareTables, '--', String(kcmpSyscall), ...threads.map(String)];
  const compared = await ifPossible(runProgram(argv, { env: toolEnvironment() }));
  return new Set([...pids, ...(compared?.code === 0 ? (compared.stdout.match(/\d+/g) ?? []).map(Number) : threads)]);
}

async function linksOf(pid: number): Promise<readonly string[]> {
  const descriptors = (await ifPossible(readdir(`/proc/${pid}/fd`))) ?? [];
  const maps = (await ifPossible(readFile(`/proc/${pid}/maps`, 'latin1'))) ?? '';
  // The names in map_files have no leading zeros.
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
    // Any file can get a segment's name. A segment lies on the kernel's own tmpfs, which has no size and is mounted nowhere.
    const isSegment = isInMemory && blocks === 0 && mount === undefined && /^\/SYSV[\da-f]{8} \(deleted\)$/.test(path);
    return { isInMemory, isSegment, path, mount };
  } finally {
    await file.close();
  }
}

/** Processes and their files come and go, some belong to other users, and a path may be too long to read. */
async function ifPossible<T>(answer: Promise<T>): Promise<T | undefined> {
  try {
    return await answer;
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'EINVAL', 'EACCES', 'EPERM', 'ENAMETOOLONG'].includes(errorCodeOf(error) ?? ''))
      return undefined;
    throw error;
  }
}
