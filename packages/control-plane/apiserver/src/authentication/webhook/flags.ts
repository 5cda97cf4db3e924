/** Defines the `--authentication-token-webhook-*` flags and converts them to the settings of the token webhook. */
import { type OptionTable, type OptionValues, durationMs, durationProblem } from '@flotilla/base';
import type { FlagFiles } from '../../config/files.ts';
import { webhookSettings } from '../../egress/review-webhook.ts';
import type { TokenWebhookSettings } from './reviewed-tokens.ts';

export const tokenWebhookOptionTable = {
  'authentication-token-webhook-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Kubeconfig of the token authentication webhook',
  },
  'authentication-token-webhook-version': {
    kind: 'string',
    default: 'v1beta1',
    placeholder: 'VERSION',
    help: 'API version of the TokenReview sent to the webhook: v1 or v1beta1',
  },
  'authentication-token-webhook-cache-ttl': {
    kind: 'string',
    default: '2m',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'How long to cache responses from the webhook',
  },
} as const satisfies OptionTable;

/** Builds the token webhook settings from the flags. Returns undefined if no webhook is configured. */
export async function tokenWebhookSettings(
  flags: OptionValues<typeof tokenWebhookOptionTable>,
  files: FlagFiles,
): Promise<TokenWebhookSettings | undefined> {
  const file = flags['authentication-token-webhook-config-file'];
  if (file === undefined) return undefined;
  const version = flags['authentication-token-webhook-version'];
  const common = await webhookSettings({ file, version, role: 'authentication webhook' }, files);
  return common && { ...common, cacheTtlMs: durationMs(flags['authentication-token-webhook-cache-ttl']) ?? 0 };
}
