/**
 * Implements the `hasleader: true` metadata, with which a client requires a leader. A call with it fails if there is
 * no leader, and a stream with it ends after three election timeouts without a leader.
 *
 * Just after the leader is lost, such a call first waits for the election, which usually takes milliseconds. A rejected
 * client would try the other members in vain, and then back off for longer than that.
 */
import { toRpcError } from '@flotilla/mvcc';
import type { CallContext } from '@flotilla/wire';
import type { Clock, Timer } from '@flotilla/base';
import type { Member } from '../member/member.ts';

/** The share of the election timeout for which calls wait after the leader is lost. */
const waitShare = 1 / 4;
/** The limit on the memory of the calls that wait for one election. Each counts as `callBytes` plus its request. */
const maxWaitingBytes = 16 * 1024 * 1024;
const callBytes = 1024;

/** Returns a function that returns a promise if a call should wait for the current election before it runs. */
export function createElectionWait(
  { leadership, electionTimeoutMs }: Pick<Member, 'leadership' | 'electionTimeoutMs'>,
  clock: Clock,
): (context: CallContext) => Promise<void> | undefined {
  let waiting: { readonly ended: Promise<void>; bytes: number } | undefined;
  return (context) => {
    if (leadership.known || !asksForLeader(context)) return undefined;
    const timeoutMs = Math.ceil(leadership.sinceMs + waitShare * electionTimeoutMs - clock.monotonicMs());
    if (timeoutMs <= 0) return undefined;
    waiting ??= { ended: leadership.changed({ timeoutMs }).finally(() => (waiting = undefined)), bytes: 0 };
    waiting.bytes += callBytes + context.requestBytes.length;
    return waiting.bytes <= maxWaitingBytes ? waiting.ended : undefined;
  };
}

function asksForLeader(context: CallContext): boolean {
  return context.metadata('hasleader') === 'true';
}

/**
 * Rejects a call that has the `hasleader` metadata while no leader is known.
 * @throws RpcError `etcdserver: no leader`
 */
export function requireLeader(member: Member, context: CallContext): void {
  if (!member.leadership.known && asksForLeader(context)) throw toRpcError('noLeader');
}

/**
 * For a stream with the `hasleader` metadata, calls `end` after three election timeouts without a leader. Returns a
 * function that stops this monitoring.
 */
export function endWithoutLeader(
  {
    member,
    clock,
  }: { readonly member: Member; readonly clock: { after(delayMs: number, callback: () => void): Timer } },
  context: CallContext,
  end: () => void,
): () => void {
  if (!asksForLeader(context)) return () => undefined;
  const { leadership, electionTimeoutMs } = member;
  let timer: Timer | undefined;
  const consider = (): void => {
    timer?.cancel();
    timer = leadership.known ? undefined : clock.after(3 * electionTimeoutMs, end);
  };
  consider();
  const unsubscribe = leadership.subscribe(consider);
  return () => {
    unsubscribe();
    timer?.cancel();
  };
}
