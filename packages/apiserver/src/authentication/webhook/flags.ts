/** The flags of the webhook that knows tokens. */
import { type OptionTable, type OptionValues, durationMs, durationProblem } from '@flotilla/base';
import { webhookSettings } from '../../egress/review-webhook.ts';
import type { TokenWebhookSettings } from './reviewed-tokens.ts';

export const tokenWebhookOptionTable = {
  'authentication-token-webhook-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'A server that is asked whose a token is, as a kubeconfig; none unless given',
  },
  'authentication-token-webhook-version': {
    kind: 'string',
    default: 'v1beta1',
    placeholder: 'VERSION',
    help: 'The version of the TokenReview that it is sent: v1 or v1beta1',
  },
  'authentication-token-webhook-cache-ttl': {
    kind: 'string',
    default: '2m',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'How long its answers stay good',
  },
} as const satisfies OptionTable;

/** Undefined: there is no such webhook. */
export async function tokenWebhookSettings(
  flags: OptionValues<typeof tokenWebhookOptionTable>,
  problems: string[],
): Promise<TokenWebhookSettings | undefined> {
  const file = flags['authentication-token-webhook-config-file'];
  if (file === undefined) return undefined;
  const version = flags['authentication-token-webhook-version'];
  const common = await webhookSettings({ file, version, role: 'authentication webhook' }, problems);
  return common && { ...common, cacheTtlMs: durationMs(flags['authentication-token-webhook-cache-ttl']) ?? 0 };
}
