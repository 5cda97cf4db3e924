/**
 * The machine's processes as /proc shows them. Pids are reused, so a process is identified by its pid, its start time
 * and the boot it belongs to. A zombie counts as gone.
 */
import { closeSync, openSync, readFileSync, readSync, readdirSync, readlinkSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';

export interface ProcessIdentity {
  readonly pid: number;
  /** Clock ticks since the boot (Linux), or the text `ps` prints. */
  readonly startTime: string;
  readonly bootId: string;
}

interface ProcessStat {
  readonly state: string;
  readonly sessionId: number;
  readonly startTime: string;
}

const onLinux = process.platform === 'linux';

/** An id that changes with each boot. */
export function readBootId(): string {
  return onLinux ? readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim() : 'unknown';
}

/** The process that now has this pid, or undefined. */
export function identifyProcess(pid: number): ProcessIdentity | undefined {
  const stat = onLinux ? readStat(pid) : readPortableStat(pid);
  if (!stat || stat.state === 'Z' || stat.state === 'X') return undefined;
  return { pid, startTime: stat.startTime, bootId: readBootId() };
}

/** Like {@link identifyProcess}, but also for a zombie, so it never fails in the turn in which the child was spawned. */
export function identifyChild(pid: number): ProcessIdentity {
  const stat = onLinux ? readStat(pid) : readPortableStat(pid);
  return { pid, startTime: stat?.startTime ?? '', bootId: readBootId() };
}

export function isRunning(identity: ProcessIdentity): boolean {
  const current = identifyProcess(identity.pid);
  return current !== undefined && current.startTime === identity.startTime && current.bootId === identity.bootId;
}

/** The init process of the container that `leader` started, or undefined if there is none yet. */
export function initOfNamespace(leader: ProcessIdentity): number | undefined {
  for (let pid: number | undefined = leader.pid; pid !== undefined; pid = firstChild(pid)) {
    if (isInContainer(pid)) return pid;
  }
  return undefined;
}

/** A process in the cluster namespaces has two pids, one for each PID namespace, and a container's process has three. */
function isInContainer(pid: number): boolean {
  return /^NSpid:(?:\t\d+){3}/m.test(readProcFile(`/proc/${pid}/status`) ?? '');
}

/** All descendants of a process. Empty on systems other than Linux. */
export function listDescendants(pid: number): readonly number[] {
  // Not recursive: a pod can nest thousands of processes.
  const descendants: number[] = [];
  const waiting = listChildProcesses(pid).toReversed();
  for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
    descendants.push(next);
    waiting.push(...listChildProcesses(next).toReversed());
  }
  return descendants;
}

/** Reads the process table once, and returns a function that lists the processes in the mount namespace of one. */
export function mountNamespacePeers(): (pid: number) => readonly number[] {
  const pids = allPids();
  const namespaces = new Map(pids.map((pid) => [pid, mountNamespaceOf(pid)]));
  return (pid) => {
    const own = namespaces.get(pid);
    return own === undefined ? [] : pids.filter((other) => namespaces.get(other) === own);
  };
}

/** A process whose main thread has exited has no namespaces, but its other threads do. */
function mountNamespaceOf(pid: number): string | undefined {
  const read = (id: number): string | undefined => {
    try {
      return readlinkSync(`/proc/${id}/ns/mnt`);
    } catch {
      // The thread is gone, or belongs to somebody else.
      return undefined;
    }
  };
  return read(pid) ?? (readStat(pid)?.state === 'Z' ? listThreadIds(pid).map(read).find(Boolean) : undefined);
}

/** The thread ids of a process, the main thread's first. /proc has a hidden directory for each. Empty if it is gone. */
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

/** The children of a process's main thread, including zombies. */
export function listChildProcesses(pid: number): readonly number[] {
  return (readProcFile(`/proc/${pid}/task/${pid}/children`) ?? '').trim().split(' ').filter(Boolean).map(Number);
}

function firstChild(pid: number): number | undefined {
  return listChildProcesses(pid)[0];
}

/** A process that carries a marker in the environment it was started with. */
export interface MarkedProcess {
  readonly identity: ProcessIdentity;
  /** The text after `NAME=` in its environment. */
  readonly marker: string;
  /** True for a session leader: the container's first process. */
  readonly leader: boolean;
}

/**
 * All processes of this user whose environment has `variable` with a value that starts with `prefix`, even if they were
 * reparented or started a new session. Empty without /proc.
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

/** PF_EXITING in the flags of a thread. */
const exitingFlag = 0x4;

/**
 * The processes of a group that are on their way out. They have no environment any more, so {@link findMarked} misses them, but they
 * keep their ports and locks until their last thread is gone. Empty without /proc.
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

/** Only the beginning for a container's process: thousands of them can share an environment of megabytes at no cost. */
function environmentOf(pid: number): string | undefined {
  const path = `/proc/${pid}/environ`;
  const start = readProcFile(path, containerEnvironmentMaxBytes);
  return (start?.length ?? 0) < containerEnvironmentMaxBytes || isInContainer(pid) ? start : readProcFile(path);
}

/** Nanoseconds of one tick in /proc: 100 a second on every system that Node runs on. */
const tickNs = 10_000_000n;

interface ProcessUsage {
  /** Includes the time of its reaped children. */
  readonly cpuNs: bigint;
  readonly residentBytes: number;
  readonly threads: number;
}

/** Current resource usage of a process. Undefined if it is gone. */
export function processUsage(pid: number): ProcessUsage | undefined {
  const fields = readStatFields(pid);
  const resident = /^VmRSS:\s+(\d+) kB$/m.exec(readProcFile(`/proc/${pid}/status`) ?? '')?.[1];
  if (!fields || resident === undefined) return undefined;
  const ticks = fields.slice(11, 15).reduce((sum, text) => sum + BigInt(text), 0n);
  return { cpuNs: ticks * tickNs, residentBytes: Number(resident) * 1024, threads: Number(fields[17]) };
}

/**
 * Traffic counters of a process's network namespace, without loopback. A line is `eth0: 1234 10 0 …`, with 8 receive
 * and 8 transmit columns.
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

/** `pid (comm) state ppid pgrp session …`. comm may contain spaces and parentheses, so count from the last one. */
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

/** Files of /proc have no size, so `readFileSync` would allocate new buffers for each of the thousands that a full node reads. */
const chunk = Buffer.allocUnsafeSlow(16 << 10);

/** More than the kernel allows for the environment of a process, which is the largest of these files. */
const procFileMaxBytes = 8 << 20;

/** The file's text; undefined when the process is gone or belongs to somebody else. */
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
    // Processes come and go while we look: one that cannot be read is not one of ours.
    return undefined;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

function readPortableStat(pid: number): ProcessStat | undefined {
  const { code, stdout } = runProgramSync(['ps', '-o', 'state=,lstart=', '-p', String(pid)]);
  const match = /^\s*(\S)\S*\s+(.+?)\s*$/.exec(stdout);
  const [, state, startTime] = match ?? [];
  if (code !== 0 || state === undefined || startTime === undefined) return undefined;
  return { state, sessionId: 0, startTime };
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
