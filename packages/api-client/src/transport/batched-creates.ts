/**
 * Batches creates: those that arrive while earlier ones are in flight wait, and are sent in one call. A busy server
 * thus gets fewer, larger calls. Each create has its own result, as if it had been sent alone.
 */
import { atTurnEnd } from '@flotilla/base';
import type { Creation, Transport, WriteOptions } from './transport.ts';

const creationsMax = 100;
/** While the server works on one call, the next one is in transit. */
const callsMax = 2;

interface Waiting {
  readonly creation: Creation;
  readonly signal: AbortSignal | undefined;
  readonly settle: (outcome: PromiseSettledResult<unknown>) => void;
}

/** Returns the transport unchanged if it does not support batches. */
export function withBatchedCreates(transport: Transport): Transport {
  const { createMany } = transport;
  if (!createMany) return transport;
  let waiting: Waiting[] = [];
  let calls = 0;
  let isPlanned = false;

  const carry = async (batch: readonly Waiting[]): Promise<void> => {
    calls++;
    try {
      const outcomes = await createMany(
        batch.map(({ creation }) => creation),
        { signal: batch[0]?.signal },
      );
      for (const [i, outcome] of outcomes.entries()) batch[i]?.settle(outcome);
    } catch (reason) {
      for (const { settle } of batch) settle({ status: 'rejected', reason });
    }
    calls--;
    plan();
  };
  const send = (): void => {
    isPlanned = false;
    while (calls < callsMax && waiting.length > 0) {
      const count = togetherAtFront(waiting.slice(0, creationsMax));
      void carry(waiting.slice(0, count));
      waiting = waiting.slice(count);
    }
  };
  const plan = (): void => {
    if (isPlanned || waiting.length === 0) return;
    isPlanned = true;
    atTurnEnd(send);
  };

  return {
    ...transport,
    create: (ref, object, { signal, ...options }: WriteOptions) =>
      new Promise((resolve, reject) => {
        const settle = (outcome: PromiseSettledResult<unknown>): void => {
          if (outcome.status === 'fulfilled') resolve(outcome.value);
          else reject(outcome.reason as Error);
        };
        waiting.push({ creation: { ref, object, options }, signal, settle });
        plan();
      }),
  };
}

/** How many waiting creates can share the next call. They need the same signal and the same resource. */
function togetherAtFront(waiting: readonly Waiting[]): number {
  const [first] = waiting;
  const isOther = ({ signal, creation: { ref } }: Waiting): boolean =>
    signal !== first?.signal ||
    ref.group !== first?.creation.ref.group ||
    ref.resource !== first.creation.ref.resource ||
    ref.subresource !== first.creation.ref.subresource;
  const end = waiting.findIndex(isOther);
  return end === -1 ? waiting.length : end;
}
