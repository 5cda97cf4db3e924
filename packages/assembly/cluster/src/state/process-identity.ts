/**
 * Identifies a process by its start time, so that it is not confused with a later process with the same pid. Also finds
 * the owner, the parent and the state of a process.
 */
import { readFileSync, statSync } from 'node:fs';
import { tolerate } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';

/**
 * Returns a string that uniquely identifies a process, even across reboots. Returns undefined if there is no such
 * process.
 */
export function processIdentity(pid: number): string | undefined {
  try {
    if (process.platform !== 'linux') return startedAt(pid);
    const fields = statFields(pid);
    const state = fields[0];
    if (state === 'Z' || state === 'X') return undefined;
    // Include the boot ID, because the start time is relative to boot. A program that starts at boot could get the same
    // start time after a reboot.
    return `${pid}:${fields[19]}:${readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()}`;
  } catch (error) {
    // Reading /proc and running `ps` fail only if the process does not exist.
    if (error instanceof Error) return undefined;
    throw error;
  }
}

/**
 * Returns the UID of the user that a process runs as.
 * @throws if there is no such process
 */
export function processOwner(pid: number): number {
  return process.platform === 'linux' ? statSync(`/proc/${pid}`).uid : Number(askPs(pid, 'uid='));
}

export interface KnownProcess {
  readonly pid: number;
  /** The value of `processIdentity` for this process, which detects reuse of its PID. */
  readonly identity: string;
}

/** Returns the process with this pid, if it is a child of `parent`. */
export function childProcess({
  pid,
  parent,
}: {
  readonly pid: number;
  readonly parent: number;
}): KnownProcess | undefined {
  const identity = processIdentity(pid);
  return identity !== undefined && stateAndParent(pid)?.parent === parent ? { pid, identity } : undefined;
}

/** True if a signal has stopped the process. */
export function isPaused(pid: number): boolean {
  return stateAndParent(pid)?.state.startsWith('T') === true;
}

/** Returns true if the process is currently running, waiting for a CPU, or waiting for disk I/O. */
export function isBusy(pid: number): boolean {
  return /^[RDU]/.test(stateAndParent(pid)?.state ?? '');
}

/**
 * Sends a signal to a process, unless the process has exited or its PID has been reused.
 * @returns true if the signal was sent
 */
export function signalProcess({ pid, identity }: KnownProcess, signal: NodeJS.Signals): boolean {
  return tolerate(['ESRCH'], () => processIdentity(pid) === identity && process.kill(pid, signal)) ?? false;
}

function stateAndParent(pid: number): { readonly state: string; readonly parent: number } | undefined {
  try {
    const [state = '', parent] =
      process.platform === 'linux' ? statFields(pid) : [askPs(pid, 'state='), askPs(pid, 'ppid=')];
    return { state, parent: Number(parent) };
  } catch (error) {
    // Reading /proc and running `ps` fail only if the process does not exist.
    if (error instanceof Error) return undefined;
    throw error;
  }
}

/**
 * Returns the fields of `/proc/PID/stat` that follow the command name, which can contain any character. The 20th of
 * these fields is the start time.
 */
function statFields(pid: number): readonly string[] {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

function askPs(pid: number, column: string): string {
  // `ps` prints a start time in the caller's time zone and language, which may differ from one command to the next.
  const env = { ...process.env, TZ: 'UTC0', LC_ALL: 'C' };
  const { code, stdout, stderr } = runProgramSync(['ps', '-o', column, '-p', String(pid)], { env });
  if (code !== 0) throw new Error(`ps found no process ${pid}: ${stderr}`);
  return stdout.trim();
}

function startedAt(pid: number): string | undefined {
  const text = askPs(pid, 'lstart=');
  return text === '' ? undefined : `${pid}:${text}`;
}
