/**
 * Adds, promotes and removes members for `startMember`, under the same rules as the Cluster service. Each attempt first
 * reads the current membership, so it is safe to repeat one whose outcome is unknown. A learner promotes itself, and so
 * finishes joining even if the process that added it has ended.
 */
import { OperatingError, errorMessageOf, systemClock, timeoutSignal, retry } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { addMember, promoteMember, removeMember } from '../services/cluster.ts';
import { isLearner } from '../services/learner-rules.ts';

const changeTimeoutMs = 60_000;

export function addLearner(member: Member, peerUrl: string, closing: AbortSignal): Promise<void> {
  return change(`add ${peerUrl}`, AbortSignal.any([closing, timeoutSignal(changeTimeoutMs)]), async () => {
    if ((await findMemberId(member, peerUrl)) !== undefined) return;
    await addMember(member, { peerURLs: [peerUrl], isLearner: true }, systemClock);
  });
}

export function removePeer(member: Member, peerUrl: string, closing: AbortSignal): Promise<void> {
  let id: bigint | undefined;
  return change(`remove ${peerUrl}`, AbortSignal.any([closing, timeoutSignal(changeTimeoutMs)]), async () => {
    const current = await findMemberId(member, peerUrl);
    id ??= current;
    if (id === undefined || id === member.settings.membership.self.id) throw new Error('no other member has this URL');
    if (current === id) await removeMember(member, id);
  });
}

export function promoteSelf(member: Member, closing: AbortSignal): Promise<void> {
  return change('become a voter', closing, async () => {
    if (isLearner(member)) await promoteMember(member, member.settings.membership.self.id);
  });
}

async function findMemberId({ reads, machine }: Member, peerUrl: string): Promise<bigint | undefined> {
  await reads.confirm();
  return [...machine.store.membership.members].find(([, { peerUrls }]) => peerUrls.includes(peerUrl))?.[0];
}

async function change(action: string, signal: AbortSignal, attempt: () => Promise<void>): Promise<void> {
  let lastError: unknown;
  const retries = (error: unknown): boolean => {
    lastError = error;
    return error instanceof RpcError && error.status !== StatusCode.INVALID_ARGUMENT;
  };
  await retry(attempt, { clock: systemClock, signal, backoff: 200, retries }).catch((error: unknown) => {
    throw new OperatingError('MEMBERSHIP_CHANGE_FAILED', `failed to ${action}: ${errorMessageOf(lastError ?? error)}`);
  });
}
