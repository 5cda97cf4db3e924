/** Sends signals to processes and their groups. A target that is already gone is no error. */
import { constants } from 'node:os';
import { codeOf } from '@flotilla/base';
import { findMarked, isRunning, type ProcessIdentity } from './process-table.ts';

/** Signals the whole process group that `leader` leads, if that very process still runs (its pid could be somebody else's). */
export function signalGroup(leader: ProcessIdentity, signal: NodeJS.Signals | number): void {
  if (isRunning(leader)) sendSignal(-leader.pid, signal);
}

/** Kills every process that carries the marker; true when there was none. */
export function killMarked({ variable, prefix }: { readonly variable: string; readonly prefix: string }): boolean {
  const found = findMarked(variable, prefix);
  for (const { identity } of found) sendSignal(identity.pid, 'SIGKILL');
  return found.length === 0;
}

/** The exit code a shell gives to a process that ended by a signal. */
export function exitCodeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/** `SIGQUIT`, `QUIT`, `3` and `SIGRTMIN+3` as images write them; SIGTERM for anything else. */
export function parseSignal(text: string): NodeJS.Signals | number {
  const [, number, name = '', further] = /^(?:(\d+)|(?:SIG)?([A-Z0-9]+)(?:\+(\d+))?)$/.exec(text) ?? [];
  const numbered = name === 'RTMIN' ? firstRealTimeSignal + Number(further ?? 0) : Number(number);
  if (numbered >= 1 && numbered <= lastRealTimeSignal) return numbered;
  return Object.keys(constants.signals).find((one): one is NodeJS.Signals => one === `SIG${name}`) ?? 'SIGTERM';
}

/** The first that the C library leaves to programs, on Linux. */
const firstRealTimeSignal = 34;
const lastRealTimeSignal = 64;

/** A negative target is a process group. */
export function sendSignal(target: number, signal: NodeJS.Signals | number): void {
  try {
    process.kill(target, signal);
  } catch (error) {
    // ESRCH: already gone. EPERM: it changed its user, and only that user may end it; the caller sees that it goes on.
    const code = codeOf(error);
    if (code !== 'ESRCH' && code !== 'EPERM') throw error;
  }
}
