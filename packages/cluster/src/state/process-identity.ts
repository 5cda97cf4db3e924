/**
 * Identifies a process by its start time, so that it is not confused with a later process with the same pid. Also finds
 * the owner of a process.
 */
import { readFileSync, statSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';

/** A string that identifies a process uniquely, even across reboots; undefined if there is no such process. */
export function processIdentity(pid: number): string | undefined {
  try {
    if (process.platform !== 'linux') return startedAt(pid);
    // The command's name, in parentheses, may hold anything; the start time is the 20th field after it.
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const state = fields[0];
    if (state === 'Z' || state === 'X') return undefined;
    // The start time counts from the boot, so a program that starts with the machine may get the same one again.
    return `${pid}:${fields[19]}:${readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()}`;
  } catch (error) {
    // Both methods fail only when there is no such process.
    if (error instanceof Error) return undefined;
    throw error;
  }
}

/** The id of the user as whom a process runs. @throws when there is no such process. */
export function processOwner(pid: number): number {
  return process.platform === 'linux' ? statSync(`/proc/${pid}`).uid : Number(askPs(pid, 'uid='));
}

function askPs(pid: number, column: string): string {
  const { code, stdout, stderr } = runProgramSync(['ps', '-o', column, '-p', String(pid)]);
  if (code !== 0) throw new Error(`ps found no process ${pid}: ${stderr}`);
  return stdout.trim();
}

function startedAt(pid: number): string | undefined {
  const text = askPs(pid, 'lstart=');
  return text === '' ? undefined : `${pid}:${text}`;
}
