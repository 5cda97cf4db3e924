/**
 * Batches concurrent writes. Writes that are issued in the same event loop iteration, or while earlier calls are in
 * flight, are sent in one call. A busy server therefore receives fewer, larger calls. Each write has its own result, as
 * if it had been sent alone.
 */
import { atIterationEnd } from '@flotilla/base';
import { type Transport, type Write, writeAlone } from './transport.ts';

/**
 * The maximum number of writes in one batch. Larger batches save little. They also live long enough to survive the
 * server's young-generation garbage collections, and they let one stage of a rollout delay the later stages.
 */
const writesMax = 32;
/**
 * The maximum number of calls in flight for each verb, resource and connection. With two, the next call is already
 * in transit while the server processes the current one.
 */
const callsMax = 2;

interface Waiting {
  readonly write: Write;
  readonly resolve: (answer: unknown) => void;
  readonly reject: (reason: unknown) => void;
}

/**
 * The queue of writes that have the same verb, resource or subresource, and connection. Only such writes can be batched
 * into one call.
 */
interface Lane {
  readonly waiting: Waiting[];
  calls: number;
  isPlanned: boolean;
}

/**
 * Wraps a transport so that concurrent writes are batched. Returns the transport unchanged if it does not support
 * batches.
 */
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
    atIterationEnd(() => {
      lane.isPlanned = false;
      while (lane.calls < callsMax && lane.waiting.length > 0) void carry(lane, takeBatch(lane));
    });
  };
  const enqueue = (write: Write): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const { group, resource, subresource = '' } = write.ref;
      const key = `${write.verb} ${group}/${resource}/${subresource} ${transport.routeOf?.(write)}`;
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

/**
 * Removes the next batch from the front of a write queue: up to `writesMax` consecutive writes that have the same abort
 * signal.
 */
function takeBatch({ waiting }: Lane): readonly Waiting[] {
  const signal = waiting[0]?.write.options.signal;
  const end = waiting.findIndex(({ write }, i) => i === writesMax || write.options.signal !== signal);
  return waiting.splice(0, end === -1 ? waiting.length : end);
}
