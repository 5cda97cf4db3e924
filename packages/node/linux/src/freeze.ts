/**
 * Freezes containers for a moment, and finds the files that processes can change without a system call.
 *
 * A container must not notice the freeze, and some take SIGCONT as the order to shut down. So one with a cgroup freezer is
 * frozen by that, and any other is stopped with ptrace. Only a process that can't be traced gets SIGSTOP and SIGCONT.
 */
import { once } from 'node:events';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { type Clock, OperatingError, errorCodeOf, markHandled, poll, tolerate } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { readJson, writeJson } from './atomic-file.ts';
import { lineageOf, mayManageCgroup, readIfThere, readProcessCgroup } from './cgroup.ts';
import { isBelow } from './machine-mounts.ts';
import { perlProgram } from './perl/programs.ts';
import { allPids, listProcessTrees, liveThreadOf, readProcFile } from './process-table.ts';
import { continueProcessTrees } from './signals.ts';
import { toolEnvironment } from './tools.ts';

const maxFreezeSeconds = 2;
/** The watchdog needs some time to wake up on a busy machine. */
const thawSeconds = 0.1;
const ptraceNumbers: Readonly<Record<string, number>> = { x64: 101, arm64: 117 };

export interface FrozenContainer {
  /** The container's ID, which is part of the name of its cgroup if it has one. */
  readonly id: string;
  /** The PIDs that, with their descendants, make up the container. */
  readonly roots: readonly number[];
}

/**
 * Runs `work` while containers are frozen. A separate process freezes and thaws them, so they run again after 2 s at most,
 * even if this process dies or hangs. `work` is abandoned at that point.
 * @param recordFile lists the frozen cgroups meanwhile, for `thawRecorded` in case both processes are killed
 * @throws OperatingError `FREEZE_EXPIRED` if the time did not suffice
 */
export async function whileFrozen<T>(
  containers: readonly FrozenContainer[],
  recordFile: string,
  work: () => Promise<T>,
): Promise<T> {
  const { freezers, roots } = chooseTargets(containers, recordFile);
  const settings = [maxFreezeSeconds - thawSeconds, ptraceNumbers[process.arch] ?? 0];
  const args = ['-e', perlProgram('freeze'), '--', ...[...settings, ...freezers, ...roots].map(String)];
  const watchdog = spawn('perl', args, { env: toolEnvironment(), detached: true, stdio: ['pipe', 'pipe', 'ignore'] });
  const expired = new OperatingError('FREEZE_EXPIRED', `a freeze of ${maxFreezeSeconds} s was too short`);
  const exited = once(watchdog, 'exit');
  const working = once(watchdog.stdout, 'data').then(work);
  markHandled(working);
  try {
    await Promise.race([working, exited]);
  } finally {
    watchdog.stdin.destroy();
    await exited;
    if (watchdog.signalCode !== null) continueProcessTrees(roots);
    thawRecorded(recordFile);
  }
  if (watchdog.exitCode !== 0) throw expired;
  return await working;
}

/** Thaws the cgroups that `whileFrozen` has listed in the file, and removes the file. */
export function thawRecorded(recordFile: string): void {
  for (const file of readJson(recordFile, (value): value is string[] => Array.isArray(value)) ?? []) thawCgroup(file);
  rmSync(recordFile, { force: true });
}

/**
 * Freezes a cgroup until `thawCgroup` is called. Returns false if some of its processes still run after 2 s.
 * @param freezer a result of `findFreezer`
 */
export async function freezeCgroup(freezer: string, clock: Clock): Promise<boolean> {
  // The request is repeated, because cgroup v1 can miss a new process.
  const isFrozen = (): boolean => {
    setFreezer(freezer, { 1: 'FROZEN', 2: '1' });
    return !/^(?:THAWED|FREEZING|frozen 0)$/m.test(readIfThere(freezer.replace(/freeze$/, 'events')));
  };
  return (await poll(isFrozen, { clock, interval: 5, timeoutMs: maxFreezeSeconds * 1000 })) === true;
}

export function thawCgroup(freezer: string): void {
  setFreezer(freezer, { 1: 'THAWED', 2: '0' });
}

function setFreezer(file: string, byVersion: Readonly<Record<1 | 2, string>>): void {
  const value = byVersion[basename(file) === freezerFiles[1] ? 1 : 2];
  // The container has exited, and its cgroup is gone.
  tolerate(['ENOENT', 'ENODEV'], () => writeFileSync(file, value, { flag: 'r+' }));
}

/** Returns the control files of the freezers to use, which it records, and the roots of the other containers. */
function chooseTargets(containers: readonly FrozenContainer[], recordFile: string) {
  const found = containers.map((container) => ({ ...container, freezer: findFreezer(container) }));
  // A container that is paused stays so afterwards.
  const running = found.filter(({ freezer }) => !freezer || /^(?:THAWED|0)$/m.test(readIfThere(freezer)));
  const freezers = running.flatMap(({ freezer }) => freezer ?? []);
  try {
    if (freezers.length > 0) writeJson(recordFile, freezers);
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOSPC') throw error;
    return { freezers: [], roots: running.flatMap(({ roots }) => roots) };
  }
  return { freezers, roots: running.flatMap(({ freezer, roots }) => (freezer ? [] : roots)) };
}

const freezerFiles = { 1: 'freezer.state', 2: 'cgroup.freeze' } as const;

/**
 * Returns the control file of the freezer of a container's own cgroup, whose processes may be in cgroups below it. A cgroup
 * that contains this process is never chosen, because it would freeze the watchdog too.
 */
export function findFreezer({ id, roots: [pid] }: FrozenContainer): string | undefined {
  const own = readProcessCgroup('self');
  return (pid === undefined ? [] : readProcessCgroup(pid))
    .flatMap((directory) => lineageOf(directory).find(({ path }) => basename(path).includes(id)) ?? [])
    .filter((directory) => mayManageCgroup(directory) && !own.some(({ path }) => isBelow(path, directory.path)))
    .map(({ path, version }) => join(path, freezerFiles[version]))
    .find((file) => existsSync(file));
}

/** Returns the inode numbers of the files that processes or their descendants have mapped for writing. */
export function listMappedInodes(roots: readonly number[]): readonly string[] {
  const inodes = listProcessTrees(roots).flatMap((pid) => {
    const maps = readProcFile(`/proc/${liveThreadOf(pid)}/maps`) ?? '';
    // Shared memory has inode numbers too. Devices can't tell them apart, because Btrfs reports two for one file.
    return [...maps.matchAll(/^\S+ .w.s \S+ \S+ (\d+) +\/(?!SYSV|dev\/|memfd:)/gm)].map(([, inode = '']) => inode);
  });
  return [...new Set(inodes)];
}

/**
 * Returns the processes in the cgroup of a container, leaving out those whose parent is among them. Only a full ID of
 * 64 digits finds any, because a shorter text could be part of the path of any cgroup.
 */
export function findCgroupRoots(containerId: string): readonly number[] {
  if (!/^[0-9a-f]{64}$/.test(containerId)) return [];
  const members = allPids().filter((pid) => readProcFile(`/proc/${pid}/cgroup`)?.includes(containerId));
  const parentOf = (pid: number) => Number(/^PPid:\s*(\d+)/m.exec(readProcFile(`/proc/${pid}/status`) ?? '')?.[1]);
  return members.filter((pid) => !members.includes(parentOf(pid)));
}
