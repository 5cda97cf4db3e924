/**
 * The scheduler's binding cycle, which takes a pod from its reservation on a node to a stored binding. It runs
 * concurrently with the scheduling of other pods.
 */
import { type Clock, within } from '@flotilla/base';
import type { AnyPlugin, PermitAnswer, Placement } from './framework/plugin.ts';
import type { Profile } from './framework/profile.ts';
import type { Stopwatch } from './framework/stopwatch.ts';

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

type ExtensionPoint = 'permit' | 'preBind' | 'bind' | 'postBind';

export class BindingCycles {
  readonly #input: BindingInput;
  readonly #plugins: Readonly<Record<ExtensionPoint, readonly AnyPlugin[]>>;

  constructor(input: BindingInput) {
    const at = (point: ExtensionPoint): readonly AnyPlugin[] =>
      input.profile.plugins.map(({ plugin }) => plugin).filter((plugin) => plugin[point]);
    this.#input = input;
    this.#plugins = {
      permit: at('permit'),
      preBind: at('preBind'),
      bind: at('bind'),
      postBind: at('postBind'),
    };
  }

  /**
   * Runs the Permit and PreBind plugins for the placement. Errors from the plugins are thrown.
   * @returns the reason if a plugin denies the placement
   */
  async prepare(placement: Placement, stopwatch: Stopwatch | undefined): Promise<string | undefined> {
    const { signal } = this.#input;
    for (const plugin of this.#plugins.permit) {
      stopwatch?.turnTo('Permit');
      const permit = plugin.permit?.(placement);
      stopwatch?.turnTo(undefined);
      const answer =
        permit?.outcome === 'wait' ? await answerWithin(permit.answer, permit.timeoutMs, this.#input) : permit;
      if (answer?.outcome === 'deny') return answer.reason;
    }
    for (const plugin of this.#plugins.preBind) {
      stopwatch?.turnTo('PreBind');
      await plugin.preBind?.(placement, signal);
    }
    return undefined;
  }

  /** Runs the Bind and PostBind plugins for a prepared placement. A failed binding request is thrown. */
  async bind(placement: Placement, stopwatch: Stopwatch | undefined): Promise<void> {
    const { signal, onWrite } = this.#input;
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
  }
}

async function answerWithin(
  answer: Promise<PermitAnswer>,
  timeoutMs: number,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<PermitAnswer> {
  const late = { outcome: 'deny', reason: 'timed out waiting for a permit' } as const;
  return (await within(answer, { clock, timeoutMs, signal })) ?? late;
}
