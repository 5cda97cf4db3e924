/** Authenticates bearer tokens by sending a TokenReview to an external webhook. */
import { createHash } from 'node:crypto';
import type { UserInfo } from '@flotilla/api';
import { createTtlCache } from '@flotilla/base';
import { type ReviewWebhookSettings, type ReviewContext, reviewWebhook } from '../../egress/review-webhook.ts';
import { authenticatedUser } from '../../request/user.ts';
import type { TokenAuthenticator, TokenVerdict } from '../authenticator.ts';

export interface TokenWebhookSettings extends ReviewWebhookSettings {
  /** How long a response is cached. */
  readonly cacheTtlMs: number;
}

interface Status {
  readonly authenticated?: boolean;
  readonly user?: Partial<UserInfo>;
  readonly audiences?: readonly string[];
  readonly error?: string;
}

const rememberedMax = 10_000;

/**
 * Creates an authenticator that sends each token to the webhook and caches the response.
 * @param ownAudiences the audiences of this API server, which are assumed if the webhook's response lists none.
 */
export function reviewedTokens(
  settings: TokenWebhookSettings,
  ownAudiences: readonly string[],
  context: ReviewContext,
): TokenAuthenticator {
  const ask = reviewWebhook(settings, { group: 'authentication.k8s.io', kind: 'TokenReview' }, context);
  const answers = createTtlCache<Status>({
    clock: context.clock,
    capacity: rememberedMax,
    // An error that the webhook reports may be temporary, so it is not cached.
    ttlMs: ({ error = '' }) => (error === '' ? settings.cacheTtlMs : 0),
  });
  return async ({ token, audiences }) => {
    const spec = { token, ...(audiences.length > 0 && { audiences }) };
    const key = createHash('sha256').update(JSON.stringify(spec)).digest('base64');
    return verdictOf(await answers.get(key, () => ask(spec)), audiences, ownAudiences);
  };
}

function verdictOf(
  status: Status,
  asked: readonly string[],
  ownAudiences: readonly string[],
): TokenVerdict | undefined {
  const { user = {}, audiences: named = [], error = '' } = status;
  const meant = named.length > 0 ? named : ownAudiences;
  const audiences = asked.filter((audience) => meant.includes(audience));
  if (asked.length > 0 && audiences.length === 0) return undefined;
  if (status.authenticated !== true) return error === '' ? undefined : { type: 'rejected', why: error };
  const { username = '', uid = '', groups = [], extra } = user;
  const more = { ...(uid !== '' && { uid }), ...(extra && { extra }) };
  return { type: 'known', user: authenticatedUser(username, groups, more), audiences };
}
