/** The flag and the keys with which a user shortens the wait for pods that are stopping. */
import { durationMs, systemClock, timeoutSignal } from '@flotilla/base';
import type { PodWait } from '@flotilla/cluster';
import { type Command, InvalidArgumentError } from 'commander';
import type { Screen } from './screen.ts';

export interface TimeoutFlag {
  /** Milliseconds. */
  readonly timeout?: number | undefined;
}

export interface Interrupts {
  /**
   * Takes over the second Ctrl-C, which otherwise ends the process.
   * @returns a signal that the second Ctrl-C aborts
   */
  claimSecondInterrupt(): AbortSignal;
  /** Hands SIGINT, SIGTERM and SIGHUP to `receive`, until the returned function is called. Absent if the command gets no signals. */
  forwardSignals?(receive: (name: NodeJS.Signals) => void): () => void;
}

export function withPodTimeout(command: Command): Command {
  return command.option(
    '--timeout <duration>',
    "kill the pods that have not exited after this time, such as 10s; 0 kills them at once (default: each pod's grace period)",
    parseTimeout,
  );
}

/** A bare number means seconds, as with `docker stop`. */
export function parseTimeout(text: string): number {
  const timeoutMs = durationMs(/^\d+$/.test(text) ? `${text}s` : text);
  if (timeoutMs === undefined) throw new InvalidArgumentError('Give a duration such as 10s or 2m.');
  return timeoutMs;
}

/** Returns the wait of a command that has `--timeout`, which counts from now. A first Ctrl-C only says what a second one does. */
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
