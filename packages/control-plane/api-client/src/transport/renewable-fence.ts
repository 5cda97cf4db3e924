/**
 * Lets a leader's writes succeed even though the fence (fencing token) of its term changes. A leader whose lease has
 * expired gets a new fence if no other candidate led in between. A write that was rejected because of the old fence had
 * no effect, so it is resent with the new fence.
 */
import { leaderFenced } from '@flotilla/api';
import { unlessAborted } from '@flotilla/base';
import { isLeaderFenced } from './errors.ts';
import { type Fence, type Transport, type Write, writeAlone } from './transport.ts';

/**
 * A fencing token that can be replaced during a leadership term. `key` and `createRevision` always return the values of
 * the newest token.
 */
export interface RenewableFence extends Fence {
  /** The election's name. */
  readonly election: string;
  /**
   * Returns the fencing token to send now, or undefined while the leader is campaigning again. After the term has
   * ended, it returns the term's last token.
   */
  current(): Fence | undefined;
  /**
   * Waits until the leader holds a fencing token other than `rejected`, and returns that token. Returns undefined if
   * the term ends first.
   */
  next(rejected?: Fence): Promise<Fence | undefined>;
  /**
   * Returns the milliseconds since the leadership last resumed after an interruption. Returns 0 during an interruption,
   * and Infinity if there has never been one.
   */
  uninterruptedMs(): number;
}

/**
 * How many times a write is resent with a new fencing token. If the server rejects several new tokens in a row, the
 * cause is not an expired lease.
 */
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

  /**
   * Resends a write that was rejected because of its fencing token, once the term has a new token.
   * @throws the original `failure` if it is any other error, if the term has ended, or after `resendsMax` resends
   */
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
