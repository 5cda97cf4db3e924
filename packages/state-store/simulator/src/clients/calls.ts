/** Carries the calls of simulated clients over the simulated network to the gRPC service handlers of store members. */
import type { CallContext } from '@flotilla/wire';
import type { Network } from '../network/network.ts';
import type { Machine } from '../machines/machine.ts';
import type { MemberRun } from '../machines/member-run.ts';
import type { Services } from '../machines/services.ts';
import type { Chance } from '../environment/chance.ts';
import type { Scheduler } from '../environment/scheduler.ts';

/** The outcome of a call, as the client sees it. */
export type CallResult<T> =
  | { readonly kind: 'answered'; readonly value: T; readonly run: MemberRun }
  /** The member returned an error. */
  | { readonly kind: 'failed'; readonly error: unknown }
  /** The call never reached a serving member, so it had no effect. */
  | { readonly kind: 'unreached' }
  /** No response arrived, so the call may or may not have had an effect. */
  | { readonly kind: 'lost' };

const callTimeoutMs = 9000;

export interface CallsOptions {
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly chance: Chance;
  /** The fraction of responses that are lost, from 0 to 1. */
  readonly lostAnswers: number;
}

export class Calls {
  readonly #options: CallsOptions;
  /** While true, a fraction of the responses is dropped. */
  isUnreliable = true;

  constructor(options: CallsOptions) {
    this.#options = options;
  }

  /** Sends a call from a client's host to the member on `machine`, and resolves with the outcome. */
  make<T>(
    host: string,
    machine: Machine,
    invoke: (services: Services, run: MemberRun) => Promise<T> | T,
  ): Promise<CallResult<T>> {
    const { scheduler, network } = this.#options;
    return new Promise((resolve) => {
      let forget: () => void = () => undefined;
      const timeout = scheduler.after(callTimeoutMs, () => finish({ kind: 'lost' }));
      const finish = (result: CallResult<T>): void => {
        timeout.cancel();
        forget();
        resolve(result);
      };
      const reply = (result: CallResult<T>): void => network.throwAt(machine.name, host, () => finish(result));
      network.throwAt(host, machine.name, () => {
        const { run } = machine;
        if (!run?.services) return reply({ kind: 'unreached' });
        forget = run.process.onDeath(() => reply({ kind: 'lost' }));
        run.process.take(() => {
          if (!run.services) return reply({ kind: 'unreached' });
          this.#serve(() => invoke(run.services as Services, run)).then(
            (value) => {
              if (run.process.isAlive) reply(this.#isLost() ? { kind: 'lost' } : { kind: 'answered', value, run });
            },
            (error: unknown) => {
              if (run.process.isAlive) reply({ kind: 'failed', error });
            },
          );
        });
      });
    });
  }

  async #serve<T>(invoke: () => Promise<T> | T): Promise<T> {
    return await invoke();
  }

  #isLost(): boolean {
    const { chance, lostAnswers } = this.#options;
    return this.isUnreliable && chance.happens(lostAnswers);
  }
}

/**
 * Builds the context of a call with the given request bytes. The caller's client certificate names `user`, which
 * defaults to root.
 */
export function buildCallContext(
  host: string,
  requestBytes: Uint8Array,
  signal: AbortSignal,
  user = 'root',
): CallContext {
  return {
    signal,
    metadata: () => undefined,
    requestBytes,
    peer: host,
    clientCertificate: { commonName: user, organizations: [], validUntilMs: Infinity },
  };
}
