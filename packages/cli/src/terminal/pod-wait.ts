/**
 * Implements the two ways in which a user can cut short the wait for pods that are stopping: the `--timeout` flag, and
 * a second Ctrl-C.
 */
import { durationMs, systemClock, timeoutSignal } from '@flotilla/base';
import type { PodWait } from '@flotilla/cluster';
import { type Command, InvalidArgumentError } from 'commander';
import type { Screen } from './screen.ts';

export interface TimeoutFlag {
  /** The value of `--timeout`, in milliseconds. */
  readonly timeout?: number | undefined;
}

export interface Interrupts {
  /**
   * Lets the command handle the second Ctrl-C, which would otherwise exit the process.
   * @returns an AbortSignal that is aborted by the second Ctrl-C
   */
  claimSecondInterrupt(): AbortSignal;
  /**
   * Passes SIGINT, SIGTERM and SIGHUP to `receive` instead of aborting the command, until the returned function is
   * called. Absent if the command does not receive process signals.
   */
  forwardSignals?(receive: (name: NodeJS.Signals) => void): () => void;
}

export function withPodTimeout(command: Command): Command {
  return command.option(
    '--timeout <duration>',
    "kill the pods that have not exited after this time, such as 10s; 0 kills them immediately (default: each pod's grace period)",
    parseTimeout,
  );
}

/** Parses a duration, such as `10s` or `2m`, into milliseconds. A bare number means seconds, as with `docker stop`. */
export function parseTimeout(text: string): number {
  const timeoutMs = durationMs(/^\d+$/.test(text) ? `${text}s` : text);
  if (timeoutMs === undefined) throw new InvalidArgumentError('Give a duration such as 10s or 2m.');
  return timeoutMs;
}

/**
 * Creates the settings for waiting until pods have stopped. The pods are killed when `--timeout` expires, counted from
 * this call, or on a second Ctrl-C. The first Ctrl-C only prints that a second one kills the pods.
 */
export function createPodWait(
  { timeout }: TimeoutFlag,
  context: Interrupts & Pick<PodWait, 'waits'> & { readonly screen: Screen; readonly signal: AbortSignal },
): PodWait {
  const report = (text: string): void => context.screen.write(`${text}\n`);
  const limits = timeout === undefined ? [] : [timeout === 0 ? AbortSignal.abort() : timeoutSignal(timeout)];
  context.signal.addEventListener('abort', () => report('still stopping; press Ctrl-C again to kill the pods'));
  const kill = AbortSignal.any([context.claimSecondInterrupt(), ...limits]);
  const killHint = context.screen.isTerminal ? 'press Ctrl-C twice to kill them now' : undefined;
  return { clock: systemClock, report, kill, killHint, waits: context.waits };
}
