/** Helpers with which the conformance tests list, add and remove the members of a cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import { type etcdserverpb, fromUnsignedId, toId } from '@flotilla/wire';
import { type Client, bytes } from './client.ts';
import { refusal } from './rules.ts';
import type { Place } from './servers.ts';

const unanswered = 'no answer';
/** If etcd has not responded to a membership change after this many milliseconds, the change counts as dropped. */
const answerTimeoutMs = 10_000;

/**
 * Makes a membership change, and returns `answered` on success, or the gRPC error as `code message`. It retries in two
 * cases. etcd reports an unhealthy cluster until the members have been connected for five seconds. etcd also silently
 * drops a change that arrives while it is still applying the previous change.
 */
export async function whenHealthy(call: () => Promise<unknown>): Promise<string> {
  let answer = '';
  await until(async () => {
    const silence = new AbortController();
    const timeout = sleep(answerTimeoutMs, unanswered, { signal: silence.signal, ref: false }).catch(() => unanswered);
    answer = await Promise.race([refusal(call()), timeout]);
    silence.abort();
    return answer !== '14 etcdserver: unhealthy cluster' && answer !== unanswered;
  });
  return answer;
}

/**
 * Waits until the member can accept another membership change. etcd responds to a change before its Raft loop has
 * marked the change as applied, and until then it drops any further change. A linearizable read completes only in a
 * later iteration of that loop.
 */
export async function awaitLastChange({ kv }: Client): Promise<void> {
  await kv.Range({ key: bytes('any') });
}

export interface Listed {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

export const listed = (members: readonly etcdserverpb.Member.$Properties[] | null | undefined): readonly Listed[] =>
  (members ?? []).map(({ ID, name, peerURLs, clientURLs, isLearner }) => ({
    id: BigInt.asUintN(64, toId(ID ?? 0)),
    name: name ?? '',
    peerUrls: peerURLs ?? [],
    clientUrls: clientURLs ?? [],
    isLearner: isLearner === true,
  }));

export async function listMembers(client: Client): Promise<readonly Listed[]> {
  return listed((await client.cluster.MemberList({ linearizable: true })).members);
}

export async function addLearner(client: Client, ...peerURLs: string[]): Promise<bigint> {
  let id = 0n;
  const add = async (): Promise<void> => {
    const { member } = await client.cluster.MemberAdd({ peerURLs, isLearner: true });
    id = BigInt.asUintN(64, toId(member?.ID ?? 0));
  };
  const answer = await whenHealthy(add);
  if (answer !== 'answered') throw new Error(answer);
  return id;
}

export const remove = (client: Client, id: bigint): Promise<unknown> =>
  client.cluster.MemberRemove({ ID: fromUnsignedId(id) });

/**
 * Returns the `--initial-cluster` value for a new member that starts at `place`. The listed member without a name is
 * the new member.
 */
export function initialClusterFor(place: Place, members: readonly Listed[]): string {
  return members.map(({ name, peerUrls }) => `${name || place.name}=${peerUrls[0] ?? ''}`).join();
}
