/** Decides what Ctrl-C and the other signals do to a command. */
import type { Clock } from '@flotilla/base';
import type { Interrupts } from './pod-wait.ts';

/** A second signal that arrives within this many milliseconds is treated as a duplicate of the first. */
const debounceMs = 500;

interface SignalHandling extends Interrupts {
  /** Aborted by the first signal. */
  readonly signal: AbortSignal;
  onSignal(name: NodeJS.Signals): void;
  forwardSignals: NonNullable<Interrupts['forwardSignals']>;
  /**
   * Returns true if the command waits for pods to stop (it has called `claimSecondInterrupt`) and has received its
   * first signal.
   */
  isStoppingPods(): boolean;
}

/**
 * Creates a command's signal handling. The first signal aborts the command. A second signal exits the process, unless
 * the command has called `claimSecondInterrupt` to handle it.
 */
export function createInterrupts({ clock, exit }: { readonly clock: Clock; exit(): void }): SignalHandling {
  const [first, second] = [new AbortController(), new AbortController()];
  let isSecondClaimed = false;
  let askedMs = 0;
  let forward: ((name: NodeJS.Signals) => void) | undefined;
  let forwarded = { name: '', atMs: 0 };
  const onSignal = (name: NodeJS.Signals): void => {
    if (forward) {
      if (name === forwarded.name && clock.monotonicMs() - forwarded.atMs <= debounceMs) return;
      forwarded = { name, atMs: clock.monotonicMs() };
      return forward(name);
    }
    // Ignore a quick repeat, because one Ctrl-C can arrive twice: from the terminal, and forwarded by npm or make.
    if (first.signal.aborted && clock.monotonicMs() - askedMs <= debounceMs) return;
    // Only a second Ctrl-C (SIGINT) kills the pods. Service managers, closing terminals and a second `flotilla down`
    // repeat other signals, and that must not cut the pods' grace period short.
    if (first.signal.aborted && isSecondClaimed && name !== 'SIGINT') return;
    askedMs = clock.monotonicMs();
    if (!first.signal.aborted) first.abort();
    else if (isSecondClaimed && !second.signal.aborted) second.abort();
    // Exiting at once is safe even if this process is the supervisor of `up`: the cluster's components notice that it
    // has exited, and exit too.
    else exit();
  };
  return {
    onSignal,
    signal: first.signal,
    claimSecondInterrupt(): AbortSignal {
      isSecondClaimed = true;
      return second.signal;
    },
    forwardSignals(receive) {
      forward = receive;
      return () => void (forward = undefined);
    },
    isStoppingPods: (): boolean => isSecondClaimed && first.signal.aborted,
  };
}
