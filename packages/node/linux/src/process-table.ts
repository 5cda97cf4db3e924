/**
 * Reads information about the machine's processes from /proc. PIDs are reused, so a process is identified by its PID,
 * its start time and the boot ID. A zombie is treated as having exited.
 */
import { closeSync, openSync, readFileSync, readSync, readdirSync, readlinkSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';

export interface ProcessIdentity {
  readonly pid: number;
  /** Only digits: clock ticks since boot on Linux, and milliseconds since the epoch on other systems. */
  readonly startTime: string;
  readonly bootId: string;
}

interface ProcessStat {
  readonly state: string;
  readonly sessionId: number;
  readonly startTime: string;
}

const onLinux = process.platform === 'linux';

/** Returns the kernel's boot ID, which changes with each boot. Returns `unknown` on systems other than Linux. */
export function readBootId(): string {
  return onLinux ? readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim() : 'unknown';
}

/** Returns the identity of the process that currently has this PID, or undefined if there is none or it is a zombie. */
export function identifyProcess(pid: number): ProcessIdentity | undefined {
  const stat = onLinux ? readStat(pid) : readPortableStat(pid);
  if (!stat || stat.state === 'Z' || stat.state === 'X') return undefined;
  return { pid, startTime: stat.startTime, bootId: readBootId() };
}

/**
 * Like {@link identifyProcess}, but also identifies a zombie. It therefore always works for a child that was spawned in
 * the same iteration of the event loop, even if the child has already exited.
 */
export function identifyChild(pid: number): ProcessIdentity {
  const stat = onLinux ? readStat(pid) : readPortableStat(pid);
  return { pid, startTime: stat?.startTime ?? '', bootId: readBootId() };
}

export function isRunning(identity: ProcessIdentity): boolean {
  const current = identifyProcess(identity.pid);
  return current !== undefined && current.startTime === identity.startTime && current.bootId === identity.bootId;
}

/**
 * Returns the PID of the init process of the container that `leader` started, or undefined if that process does not
 * exist yet.
 */
export function initOfNamespace(leader: ProcessIdentity): number | undefined {
  for (let pid: number | undefined = leader.pid; pid !== undefined; pid = firstChild(pid)) {
    if (isInContainer(pid)) return pid;
  }
  return undefined;
}

/**
 * Returns true if the process runs in a container. Its `NSpid` line then has three PIDs, one each for the PID
 * namespaces of the host, the cluster and the container. A process that is only in the cluster's namespaces has two.
 */
function isInContainer(pid: number): boolean {
  return /^NSpid:(?:\t\d+){3}/m.test(readProcFile(`/proc/${pid}/status`) ?? '');
}

/** Returns the PIDs of all descendants of a process. The list is empty on systems other than Linux. */
export function listDescendants(pid: number): readonly number[] {
  // This uses a loop instead of recursion, because a pod can nest thousands of processes.
  const descendants: number[] = [];
  const waiting = listChildProcesses(pid).toReversed();
  for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
    descendants.push(next);
    waiting.push(...listChildProcesses(next).toReversed());
  }
  return descendants;
}

/**
 * Returns the given processes and their descendants, each after its parent. Unlike {@link listDescendants}, it reads
 * the whole process table, and so also finds the children of other threads than the main one.
 */
export function listProcessTrees(roots: readonly number[]): readonly number[] {
  const children = new Map<number, Set<number>>();
  for (const pid of allPids()) {
    const parent = Number(readStatFields(pid)?.[1]);
    children.set(parent, (children.get(parent) ?? new Set<number>()).add(pid));
  }
  const found = new Set(roots.filter((pid) => readStatFields(pid)));
  for (const pid of found) children.get(pid)?.forEach((child) => found.add(child));
  return [...found];
}

/**
 * Reads the process table once, and returns a function that lists all processes in the same mount namespace as a given
 * process.
 */
export function mountNamespacePeers(): (pid: number) => readonly number[] {
  const pids = allPids();
  const namespaces = new Map(pids.map((pid) => [pid, mountNamespaceOf(pid)]));
  return (pid) => {
    const own = namespaces.get(pid);
    return own === undefined ? [] : pids.filter((other) => namespaces.get(other) === own);
  };
}

/**
 * Returns the ID of a process's mount namespace. If the main thread has exited, it has no namespaces any more, so the
 * ID is read from another thread.
 */
function mountNamespaceOf(pid: number): string | undefined {
  const read = (id: number): string | undefined => {
    try {
      return readlinkSync(`/proc/${id}/ns/mnt`);
    } catch {
      // The thread has exited, or belongs to another user.
      return undefined;
    }
  };
  return read(pid) ?? (readStat(pid)?.state === 'Z' ? listThreadIds(pid).map(read).find(Boolean) : undefined);
}

/**
 * Returns the thread IDs of a process, starting with the main thread, or an empty list if the process has exited. Each
 * ID can be used like a PID in /proc, where its directory exists but is not listed.
 */
export function listThreadIds(pid: number): readonly number[] {
  try {
    return [
      pid,
      ...readdirSync(`/proc/${pid}/task`)
        .map(Number)
        .filter((id) => id !== pid),
    ];
  } catch {
    // The process has exited.
    return [];
  }
}

/**
 * Returns the ID under which /proc shows a process's memory, root directory and namespaces. This is the PID, unless the
 * main thread has exited, as with `pthread_exit`. In that case it is the ID of a remaining thread, if there is one.
 */
export function liveThreadOf(pid: number): number {
  return readStat(pid)?.state === 'Z' ? (listThreadIds(pid)[1] ?? pid) : pid;
}

/** Returns the PIDs of the children of a process's main thread, including zombies. */
export function listChildProcesses(pid: number): readonly number[] {
  return (readProcFile(`/proc/${pid}/task/${pid}/children`) ?? '').trim().split(' ').filter(Boolean).map(Number);
}

function firstChild(pid: number): number | undefined {
  return listChildProcesses(pid)[0];
}

/** A process that was started with a marker variable in its environment. */
export interface MarkedProcess {
  readonly identity: ProcessIdentity;
  /** The value of the marker variable in the process's environment. */
  readonly marker: string;
  /** True if the process is a session leader, which means that it is the container's first process. */
  readonly leader: boolean;
}

/**
 * Returns all processes of this user whose environment has `variable` with a value that starts with `prefix`, even if
 * they were reparented or started a new session. The list is empty on systems without /proc.
 */
export function findMarked(variable: string, prefix: string): readonly MarkedProcess[] {
  if (!onLinux) return [];
  const found: MarkedProcess[] = [];
  const needle = `${variable}=${prefix}`;
  const bootId = readBootId();
  for (const pid of allPids()) {
    const environment = environmentOf(pid);
    if (environment === undefined || !environment.includes(needle)) continue;
    const value = environment.split('\0').find((entry) => entry.startsWith(needle));
    const stat = readStat(pid);
    if (value === undefined || !stat || stat.state === 'Z' || stat.state === 'X') continue;
    const identity = { pid, startTime: stat.startTime, bootId };
    found.push({ identity, marker: value.slice(variable.length + 1), leader: stat.sessionId === pid });
  }
  return found;
}

/** The kernel's PF_EXITING bit in the flags field of /proc/PID/stat. */
const exitingFlag = 0x4;

/**
 * Returns the processes of a process group that have begun to exit. Such a process has no environment any more, so
 * {@link findMarked} misses it, but it holds its ports and locks until its last thread has exited. The list is empty on
 * systems without /proc.
 */
export function findExiting(groupId: number): readonly number[] {
  if (!onLinux) return [];
  const isExiting = (pid: number): boolean => {
    const fields = readStatFields(pid) ?? [];
    const [state, group, flags, threads] = [fields[0], Number(fields[2]), Number(fields[6]), Number(fields[17])];
    return group === groupId && (flags & exitingFlag) !== 0 && (state !== 'Z' || threads > 1);
  };
  return allPids().filter(isExiting);
}

export const allPids = (): readonly number[] => readdirSync('/proc').map(Number).filter(Number.isInteger);

const containerEnvironmentMaxBytes = 128 << 10;

/**
 * Reads the environment of a process. For a process in a container only the first 128 KiB are read, because a container
 * can cheaply fork thousands of processes that share an environment of several megabytes.
 */
function environmentOf(pid: number): string | undefined {
  const path = `/proc/${pid}/environ`;
  const start = readProcFile(path, containerEnvironmentMaxBytes);
  return (start?.length ?? 0) < containerEnvironmentMaxBytes || isInContainer(pid) ? start : readProcFile(path);
}

/**
 * The length of one clock tick in /proc, in nanoseconds. There are 100 ticks per second on every system that Node.js
 * runs on.
 */
const tickNs = 10_000_000n;

interface ProcessUsage {
  /** The CPU time of the process, including that of its reaped children. */
  readonly cpuNs: bigint;
  readonly residentBytes: number;
  readonly threads: number;
}

/** Returns the current resource usage of a process, or undefined if it has exited. */
export function processUsage(pid: number): ProcessUsage | undefined {
  const fields = readStatFields(pid);
  const resident = /^VmRSS:\s+(\d+) kB$/m.exec(readProcFile(`/proc/${liveThreadOf(pid)}/status`) ?? '')?.[1];
  if (!fields || resident === undefined) return undefined;
  const ticks = fields.slice(11, 15).reduce((sum, text) => sum + BigInt(text), 0n);
  return { cpuNs: ticks * tickNs, residentBytes: Number(resident) * 1024, threads: Number(fields[17]) };
}

/**
 * Returns the traffic counters of each interface in a process's network namespace, except loopback. A line of
 * /proc/PID/net/dev looks like `eth0: 1234 10 0 …`, with 8 receive and 8 transmit columns.
 */
export function networkUsage(pid: number): readonly NetworkInterfaceUsage[] {
  const lines = readProcFile(`/proc/${pid}/net/dev`)?.split('\n') ?? [];
  return lines.flatMap((line) => {
    const [, name = '', figures = ''] = /^\s*([^:\s]+):\s*(.*)$/.exec(line) ?? [];
    if (name === '' || name === 'lo') return [];
    const columns = figures.split(/\s+/).map(Number);
    const column = (index: number) => ({ value: columns[index] ?? 0 });
    return [
      {
        name,
        rx_bytes: column(0),
        rx_packets: column(1),
        rx_errors: column(2),
        rx_dropped: column(3),
        tx_bytes: column(8),
        tx_packets: column(9),
        tx_errors: column(10),
        tx_dropped: column(11),
      },
    ];
  });
}

/**
 * Returns the fields of /proc/PID/stat (`pid (comm) state ppid pgrp session …`), starting at `state`. `comm` may
 * contain spaces and parentheses, so the fields are counted from the last closing parenthesis.
 */
function readStatFields(pid: number): readonly string[] | undefined {
  const text = readProcFile(`/proc/${pid}/stat`);
  return text?.slice(text.lastIndexOf(')') + 2).split(' ');
}

function readStat(pid: number): ProcessStat | undefined {
  const fields = readStatFields(pid) ?? [];
  const [state, , , session] = fields;
  const startTime = fields[19];
  if (state === undefined || session === undefined || startTime === undefined) return undefined;
  return { state, sessionId: Number(session), startTime };
}

/**
 * A read buffer shared by all reads of /proc. Files in /proc report no size, so `readFileSync` would allocate new
 * buffers for each of the thousands of files that a full node reads.
 */
const chunk = Buffer.allocUnsafeSlow(16 << 10);

/**
 * The default limit on the bytes read from a /proc file. It exceeds the kernel's maximum size of a process environment,
 * which is the largest file read here.
 */
const procFileMaxBytes = 8 << 20;

/** Returns the text of a file in /proc, or undefined if the process has exited or belongs to another user. */
export function readProcFile(path: string, maxBytes = procFileMaxBytes): string | undefined {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    let text = '';
    for (let bytes = readSync(file, chunk); bytes > 0 && text.length < maxBytes; bytes = readSync(file, chunk)) {
      text += chunk.toString('latin1', 0, bytes);
    }
    return text;
  } catch {
    // Ignore the error: either the process has exited, or its files are unreadable, in which case Flotilla did not
    // start it.
    return undefined;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

function readPortableStat(pid: number): ProcessStat | undefined {
  // The printed start time must not depend on the user's time zone or language.
  const env = { ...toolEnvironment(), TZ: 'UTC0' };
  const { code, stdout } = runProgramSync(['ps', '-o', 'state=,lstart=', '-p', String(pid)], { env });
  const match = /^\s*(\S)\S*\s+(.+?)\s*$/.exec(stdout);
  const [, state, startTime] = match ?? [];
  if (code !== 0 || state === undefined || startTime === undefined) return undefined;
  return { state, sessionId: 0, startTime: String(Date.parse(`${startTime} UTC`)) };
}

/** Cumulative counters of one network interface of a pod. */
export interface NetworkInterfaceUsage {
  readonly name: string;
  readonly rx_bytes: { readonly value: number };
  readonly rx_packets: { readonly value: number };
  readonly rx_errors: { readonly value: number };
  readonly rx_dropped: { readonly value: number };
  readonly tx_bytes: { readonly value: number };
  readonly tx_packets: { readonly value: number };
  readonly tx_errors: { readonly value: number };
  readonly tx_dropped: { readonly value: number };
}
