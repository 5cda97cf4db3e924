/**
 * Batches writes: those of one turn, and those that arrive while earlier ones are in flight, are sent in one call. A
 * busy server thus gets fewer, larger calls. Each write has its own result, as if it had been sent alone.
 */
import { atTurnEnd } from '@flotilla/base';
import { type Transport, type Write, writeAlone } from './transport.ts';

/** Larger batches save little. They outlive the server's young generation, and let one stage of a rollout crowd out the later ones. */
const writesMax = 32;
/** The calls in flight for each lane. While the server works on one call, the next one is in transit. */
const callsMax = 2;

interface Waiting {
  readonly write: Write;
  readonly resolve: (answer: unknown) => void;
  readonly reject: (reason: unknown) => void;
}

/** The writes with one verb on one resource or subresource. Only they can share a call. */
interface Lane {
  readonly waiting: Waiting[];
  calls: number;
  isPlanned: boolean;
}

/** Returns the transport unchanged if it does not support batches. */
export function withBatchedWrites(transport: Transport): Transport {
  const { writeMany } = transport;
  if (!writeMany) return transport;
  const lanes = new Map<string, Lane>();

  const carry = async (lane: Lane, batch: readonly Waiting[]): Promise<void> => {
    const writes = batch.map(({ write }) => write);
    lane.calls++;
    try {
      const outcomes = await (writes.length === 1
        ? Promise.allSettled(writes.map((write) => writeAlone(transport, write)))
        : writeMany(writes, { signal: writes[0]?.options.signal }));
      for (const [i, outcome] of outcomes.entries()) {
        if (outcome.status === 'fulfilled') batch[i]?.resolve(outcome.value);
        else batch[i]?.reject(outcome.reason);
      }
    } catch (reason) {
      for (const { reject } of batch) reject(reason);
    }
    lane.calls--;
    plan(lane);
  };
  const plan = (lane: Lane): void => {
    if (lane.isPlanned || lane.waiting.length === 0) return;
    lane.isPlanned = true;
    atTurnEnd(() => {
      lane.isPlanned = false;
      while (lane.calls < callsMax && lane.waiting.length > 0) void carry(lane, takeBatch(lane));
    });
  };
  const enqueue = (write: Write): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const { group, resource, subresource = '' } = write.ref;
      const key = `${write.verb} ${group}/${resource}/${subresource}`;
      const lane = lanes.get(key) ?? { waiting: [], calls: 0, isPlanned: false };
      lanes.set(key, lane);
      lane.waiting.push({ write, resolve, reject });
      plan(lane);
    });

  return {
    ...transport,
    create: (ref, body, options) => enqueue({ verb: 'create', ref, body, options }),
    update: (ref, body, options) => enqueue({ verb: 'update', ref, body, options }),
    patch: (ref, body, options) => enqueue({ verb: 'patch', ref, body, options }),
    delete: (ref, body, options) => enqueue({ verb: 'delete', ref, body, options }),
  };
}

/** Takes the first writes of the lane that have the same signal. */
function takeBatch({ waiting }: Lane): readonly Waiting[] {
  const signal = waiting[0]?.write.options.signal;
  const end = waiting.findIndex(({ write }, i) => i === writesMax || write.options.signal !== signal);
  return waiting.splice(0, end === -1 ? waiting.length : end);
}
