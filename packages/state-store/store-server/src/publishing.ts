/** Publishes a member's name and client URLs to the cluster. This is the member's first write after it starts. */
import { errorMessageOf, retry } from '@flotilla/base';
import { etcdserverpb, fromUnsignedId } from '@flotilla/wire';
import { lostQuorumRemedy } from './log/startup-errors.ts';
import type { Member } from './member/member.ts';
import type { MemberEnvironment } from './member/environment.ts';

/** Milliseconds before a failed attempt to publish the member's URLs is retried. */
const firstWarningMs = 10_000;
const warningEveryMs = 60_000;

/** Publishes this member's name and client URLs; resolves when that is committed and applied locally. */
export async function publishMemberAttributes(given: {
  readonly member: Member;
  readonly environment: MemberEnvironment;
  readonly clientUrls: readonly string[];
  readonly signal: AbortSignal;
}): Promise<void> {
  const { member, environment, clientUrls, signal } = given;
  const { self } = member.settings.membership;
  const body = etcdserverpb.Member.encode({
    ID: fromUnsignedId(self.id),
    name: self.name,
    peerURLs: [...self.peerUrls],
    clientURLs: [...clientUrls],
  }).finish();
  const { clock, logger } = environment;
  let warnAtMs = clock.monotonicMs() + firstWarningMs;
  const onRetry = (error: unknown): void => {
    logger.debug("failed to publish this member's URLs; retrying", { reason: errorMessageOf(error) });
    if (!member.isAdmitted || member.leadership.known || clock.monotonicMs() < warnAtMs) return;
    warnAtMs = clock.monotonicMs() + warningEveryMs;
    logger.warn('waiting for a quorum', { remedy: `Start the members that are down. ${lostQuorumRemedy}` });
  };
  const submit = () => member.proposals.submit('memberAttributes', body);
  await retry(submit, { clock, signal, backoff: 200, onRetry }).catch((cause: unknown) => {
    throw new Error('the member stopped before it was ready', { cause });
  });
}
