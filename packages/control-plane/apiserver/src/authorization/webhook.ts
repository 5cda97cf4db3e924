/**
 * The Webhook authorizer sends a SubjectAccessReview to an external webhook. By default, the authorizer has no opinion
 * if the webhook is unreachable.
 */
import { type Logger, createTtlCache, errorMessageOf } from '@flotilla/base';
import { readAccessReview } from '@flotilla/api';
import type { Program } from '@flotilla/cel';
import { type ReviewWebhookSettings, type ReviewContext, reviewWebhook } from '../egress/review-webhook.ts';
import type { Attributes } from '../request/attributes.ts';
import type { User } from '../request/user.ts';
import { evaluateWithVariable } from '../config/expressions.ts';
import { type AuthorizationMode, type Decision, unknown } from './authorizer.ts';
import { toAccessReviewAttributes, wholeQuestion } from './access-review.ts';

export interface AccessWebhookSettings extends ReviewWebhookSettings {
  /** How long an "authorized" response is cached. */
  readonly authorizedTtlMs: number;
  /** How long a response that does not allow the request is cached. */
  readonly unauthorizedTtlMs: number;
  /** Match conditions: the webhook is called only if all are true. */
  readonly conditions?: readonly Program[];
  /** True to deny the request if the webhook or a condition fails. Default: no opinion. */
  readonly deniesOnFailure?: boolean;
}

interface Status {
  readonly allowed?: boolean;
  readonly denied?: boolean;
  readonly reason?: string;
}

const rememberedMax = 8_192;
/**
 * Maximum length of the request attributes of a cached review. Longer reviews are not cached, because the client
 * controls their length and could exhaust memory.
 */
const rememberedMaxLength = 10_000;

export function webhookMode(
  settings: AccessWebhookSettings,
  { logger, ...context }: ReviewContext & { readonly logger: Logger },
): AuthorizationMode {
  const ask = reviewWebhook(settings, { group: 'authorization.k8s.io', kind: 'SubjectAccessReview' }, context);
  const answers = createTtlCache<Status>({
    clock: context.clock,
    capacity: rememberedMax,
    ttlMs: ({ allowed }) => (allowed === true ? settings.authorizedTtlMs : settings.unauthorizedTtlMs),
  });
  const { conditions = [], deniesOnFailure = false } = settings;
  const failed = (problem: string): Decision => {
    logger.error('failed to call the authorization webhook', { error: problem });
    return { verdict: deniesOnFailure ? 'denied' : 'unknown', reason: '', problem };
  };
  return {
    kinds: [],
    async decide(user, attributes) {
      const { name, uid, groups, extra } = user;
      const matched = matches(conditions, user, attributes);
      if (matched === false) return unknown;
      if (matched !== true) return failed(matched.problem);
      const question = toAccessReviewAttributes(attributes);
      const spec = {
        ...question,
        user: name,
        // This field is called `groups` in v1 and `group` in v1beta1.
        [settings.version === 'v1' ? 'groups' : 'group']: groups,
        ...(extra && { extra }),
        ...(uid !== undefined && { uid }),
      };
      try {
        const isShort = JSON.stringify(question).length < rememberedMaxLength;
        return decisionOf(await (isShort ? answers.get(JSON.stringify(spec), () => ask(spec)) : ask(spec)));
      } catch (error) {
        return failed(errorMessageOf(error));
      }
    },
    rulesFor: () => ({ rules: [], problems: ['webhook authorizer does not support user rule resolution'] }),
  };
}

function decisionOf({ allowed = false, denied = false, reason = '' }: Status): Decision {
  if (denied && allowed) {
    const problem = 'webhook subject access review returned both allow and deny response';
    return { verdict: 'denied', reason, problem };
  }
  return { verdict: denied ? 'denied' : allowed ? 'allowed' : 'unknown', reason };
}

/**
 * Evaluates the webhook's match conditions. Returns false if any condition is false, even if others fail. Otherwise
 * returns the errors if a condition fails, and true if all conditions are true.
 */
function matches(
  conditions: readonly Program[],
  user: User,
  attributes: Attributes,
): boolean | { readonly problem: string } {
  if (conditions.length === 0) return true;
  const request = readAccessReview(wholeQuestion(user, attributes));
  const problems: string[] = [];
  for (const condition of conditions) {
    try {
      const holds = evaluateWithVariable(condition, 'request', request);
      if (holds === false) return false;
      if (holds !== true) problems.push(`expression '${condition.source}' must evaluate to bool`);
    } catch (error) {
      problems.push(errorMessageOf(error));
    }
  }
  return problems.length === 0 ? true : { problem: problems.join('; ') };
}
