/** Decides what Ctrl-C and the other signals do to a command. */
import type { Clock } from '@flotilla/base';
import type { Interrupts } from './pod-wait.ts';

/** A second signal within this time is the same request, milliseconds. */
const debounceMs = 500;

interface SignalHandling extends Interrupts {
  /** Aborted by the first signal. */
  readonly signal: AbortSignal;
  onSignal(name: NodeJS.Signals): void;
  forwardSignals: NonNullable<Interrupts['forwardSignals']>;
  /** True once a command that waits for pods has been asked to end. */
  isStoppingPods(): boolean;
}

/** The first signal asks the command to end. A second one ends the process, unless the command has claimed it. */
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
    // One Ctrl-C can arrive twice, from the terminal and from npm or make.
    if (first.signal.aborted && clock.monotonicMs() - askedMs <= debounceMs) return;
    // Service managers, terminals that close and another `flotilla down` repeat their signals. That must not kill pods.
    if (first.signal.aborted && isSecondClaimed && name !== 'SIGINT') return;
    askedMs = clock.monotonicMs();
    if (!first.signal.aborted) first.abort();
    else if (isSecondClaimed && !second.signal.aborted) second.abort();
    // The components of `up` then notice that the supervisor is gone, and end.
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
