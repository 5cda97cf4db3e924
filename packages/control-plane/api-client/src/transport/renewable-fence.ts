/**
 * Lets the writes of a term survive a change of its fence. A leader whose lease has expired gets a new fence if nobody led in
 * between. A write that was rejected with the old fence has changed nothing, so it is sent again with the new one.
 */
import { leaderFenced } from '@flotilla/api';
import { unlessAborted } from '@flotilla/base';
import { isLeaderFenced } from './errors.ts';
import { type Fence, type Transport, type Write, writeAlone } from './transport.ts';

/** The fence of a term. Its `key` and `createRevision` are always those of the newest fence. */
export interface RenewableFence extends Fence {
  /** The election's name. */
  readonly election: string;
  /** The fence to send now; undefined while the leader campaigns again. After the term it is the term's last fence. */
  current(): Fence | undefined;
  /** Resolves with a fence other than `rejected` once the leader holds one, or with undefined when the term is over. */
  next(rejected?: Fence): Promise<Fence | undefined>;
  /** Milliseconds since the leadership was last in doubt: 0 while it is, and Infinity if it never was. */
  uninterruptedMs(): number;
}

/** A server that rejects several new fences in a row has another reason than an expired lease. */
const resendsMax = 3;

export function isRenewableFence(fence: Fence | undefined): fence is RenewableFence {
  return fence !== undefined && 'next' in fence;
}

/** Wraps a transport so that each write with a `RenewableFence` is sent with that term's newest fence. */
export function withFenceRenewal(transport: Transport): Transport {
  const send = async (write: Write): Promise<unknown> => {
    const { fence: term, signal } = write.options;
    if (!isRenewableFence(term)) return await writeAlone(transport, write);
    const fence = term.current() ?? (await unlessAborted(term.next(), signal));
    if (!fence) throw leaderFenced(write.ref, write.ref.name ?? '', term.election);
    const sent = withFence(write, fence);
    try {
      return await writeAlone(transport, sent);
    } catch (error) {
      return await resend(sent, term, error);
    }
  };

  /** @throws the failure, unless it was a rejected fence and the term has got a new one */
  const resend = async (sent: Write, term: RenewableFence, failure: unknown, resends = 0): Promise<unknown> => {
    if (!isLeaderFenced(failure) || resends === resendsMax) throw failure;
    const fence = await unlessAborted(term.next(sent.options.fence), sent.options.signal);
    if (!fence) throw failure;
    const again = withFence(sent, fence);
    return await writeAlone(transport, again).catch((error: unknown) => resend(again, term, error, resends + 1));
  };

  const { writeMany } = transport;
  const sendMany: Transport['writeMany'] =
    writeMany &&
    (async (writes, options) => {
      const term = writes[0]?.options.fence;
      if (!isRenewableFence(term)) return await writeMany(writes, options);
      const fence = term.current();
      if (!fence || writes.some((write) => write.options.fence !== term))
        return await Promise.allSettled(writes.map(send));
      const sent = writes.map((write) => withFence(write, fence));
      const outcomes = await writeMany(sent, options);
      if (!outcomes.some((outcome) => outcome.status === 'rejected' && isLeaderFenced(outcome.reason))) return outcomes;
      const settle = async (write: Write, outcome: PromiseSettledResult<unknown> | undefined): Promise<unknown> =>
        outcome?.status === 'fulfilled' ? outcome.value : await resend(write, term, outcome?.reason);
      return await Promise.allSettled(sent.map((write, i) => settle(write, outcomes[i])));
    });

  return {
    ...transport,
    create: (ref, body, options) => send({ verb: 'create', ref, body, options }),
    update: (ref, body, options) => send({ verb: 'update', ref, body, options }),
    patch: (ref, body, options) => send({ verb: 'patch', ref, body, options }),
    delete: (ref, body, options) => send({ verb: 'delete', ref, body, options }),
    ...(sendMany && { writeMany: sendMany }),
  };
}

function withFence(write: Write, fence: Fence): Write {
  return { ...write, options: { ...write.options, fence } };
}
