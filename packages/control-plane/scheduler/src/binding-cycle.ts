/**
 * The scheduler's binding cycle, which takes a pod from its reservation on a node to a stored binding. It runs
 * concurrently with the scheduling of other pods. The reservation is undone if the binding fails.
 */
import { type Clock, sleep } from '@flotilla/base';
import type { AnyPlugin, PermitAnswer, Placement } from './framework/plugin.ts';
import type { Profile } from './framework/profile.ts';
import type { Stopwatch } from './framework/stopwatch.ts';

export type BindingResult = { readonly outcome: 'bound' } | { readonly outcome: 'denied'; readonly reason: string };

export interface BindingInput {
  readonly profile: Profile;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /**
   * Called with 1 when a binding request starts and with -1 when it finishes, so that the caller can count the requests
   * in flight.
   */
  readonly onWrite: (change: 1 | -1) => void;
}

type ExtensionPoint = 'reserve' | 'unreserve' | 'permit' | 'preBind' | 'bind' | 'postBind';

export class BindingCycles {
  readonly #input: BindingInput;
  readonly #plugins: Readonly<Record<ExtensionPoint, readonly AnyPlugin[]>>;

  constructor(input: BindingInput) {
    const at = (point: ExtensionPoint): readonly AnyPlugin[] =>
      input.profile.plugins.map(({ plugin }) => plugin).filter((plugin) => plugin[point]);
    this.#input = input;
    this.#plugins = {
      reserve: at('reserve'),
      unreserve: at('unreserve').toReversed(),
      permit: at('permit'),
      preBind: at('preBind'),
      bind: at('bind'),
      postBind: at('postBind'),
    };
  }

  /**
   * Runs all Reserve plugins for the placement. If a plugin rejects it, all reservations are undone.
   * @returns the reason for the rejection, or undefined on success
   */
  reserve(placement: Placement, stopwatch: Stopwatch | undefined): string | undefined {
    for (const plugin of this.#plugins.reserve) {
      stopwatch?.turnTo('Reserve');
      const rejection = plugin.reserve?.(placement);
      if (!rejection) continue;
      this.unreserve(placement, stopwatch);
      return rejection.reasons.join(', ');
    }
    stopwatch?.turnTo(undefined);
    return undefined;
  }

  unreserve(placement: Placement, stopwatch: Stopwatch | undefined): void {
    for (const plugin of this.#plugins.unreserve) {
      stopwatch?.turnTo('Unreserve');
      plugin.unreserve?.(placement);
    }
  }

  /**
   * Runs the Permit, PreBind, Bind and PostBind plugins for the placement. Errors from the plugins, such as a failed
   * binding request, are thrown.
   */
  async run(placement: Placement, stopwatch: Stopwatch | undefined): Promise<BindingResult> {
    const { signal, onWrite } = this.#input;
    for (const plugin of this.#plugins.permit) {
      stopwatch?.turnTo('Permit');
      const permit = plugin.permit?.(placement);
      stopwatch?.turnTo(undefined);
      const answer =
        permit?.outcome === 'wait' ? await answerWithin(permit.answer, permit.timeoutMs, this.#input) : permit;
      if (answer?.outcome === 'deny') return { outcome: 'denied', reason: answer.reason };
    }
    for (const plugin of this.#plugins.preBind) {
      stopwatch?.turnTo('PreBind');
      await plugin.preBind?.(placement, signal);
    }
    stopwatch?.turnTo('Bind');
    onWrite(1);
    try {
      await this.#plugins.bind[0]?.bind?.(placement, signal);
    } finally {
      onWrite(-1);
    }
    for (const plugin of this.#plugins.postBind) {
      stopwatch?.turnTo('PostBind');
      plugin.postBind?.(placement);
    }
    return { outcome: 'bound' };
  }
}

async function answerWithin(
  answer: Promise<PermitAnswer>,
  timeoutMs: number,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<PermitAnswer> {
  const over = new AbortController();
  const late = sleep(clock, timeoutMs, AbortSignal.any([signal, over.signal])).then((): PermitAnswer => ({
    outcome: 'deny',
    reason: 'timed out waiting for a permit',
  }));
  const first = await Promise.race([answer, late]);
  over.abort();
  return first;
}
