/**
 * Implements the `hasleader: true` metadata, with which a client requires a leader. A unary call with it fails
 * immediately if there is no leader, and a stream with it ends after three election timeouts without a leader.
 */
import { toRpcError } from '@flotilla/mvcc';
import type { CallContext } from '@flotilla/wire';
import type { Timer } from '@flotilla/base';
import type { Member } from '../member/member.ts';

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
