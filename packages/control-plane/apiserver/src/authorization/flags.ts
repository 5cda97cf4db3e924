/** Defines the `--authorization-*` flags and converts them to a list of authorizers. */
import { type OptionTable, type OptionValues, durationMs, durationProblem } from '@flotilla/base';
import type { FlagFiles } from '../config/files.ts';
import { webhookSettings } from '../egress/review-webhook.ts';
import { readAuthorizers } from './configuration.ts';
import { type AuthorizerChoice, isModeName, modeNames } from './modes.ts';
import type { AccessWebhookSettings } from './webhook.ts';

export const authorizationOptionTable = {
  'authorization-mode': {
    kind: 'list',
    default: ['Node', 'RBAC'],
    placeholder: 'NAME,…',
    help: `Ordered list of authorizers, from: ${modeNames.join(', ')}`,
  },
  'authorization-config': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'AuthorizationConfiguration; replaces the other --authorization-* flags',
  },
  'authorization-webhook-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Kubeconfig of the authorization webhook',
  },
  'authorization-webhook-version': {
    kind: 'string',
    default: 'v1beta1',
    placeholder: 'VERSION',
    help: 'API version of the SubjectAccessReview sent to the webhook: v1 or v1beta1',
  },
  'authorization-webhook-cache-authorized-ttl': {
    kind: 'string',
    default: '5m',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'How long to cache authorized responses from the webhook',
  },
  'authorization-webhook-cache-unauthorized-ttl': {
    kind: 'string',
    default: '30s',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'How long to cache unauthorized responses from the webhook',
  },
} as const satisfies OptionTable;

type Flags = OptionValues<typeof authorizationOptionTable>;

/** Returns the authorizers that the flags select, in order. Appends every error in the flags to `files.problems`. */
export async function authorizerChoices(flags: Flags, files: FlagFiles): Promise<readonly AuthorizerChoice[]> {
  const { source, problems } = files;
  const file = flags['authorization-config'];
  if (file !== undefined) {
    const { default: modes } = authorizationOptionTable['authorization-mode'];
    const others = flags['authorization-webhook-config-file'] ?? flags['authorization-mode'].join();
    if (others !== modes.join()) {
      problems.push(
        '--authorization-config can not be specified when --authorization-mode or --authorization-webhook-* flags are defined',
      );
    }
    return readAuthorizers(file, source);
  }
  const modes = flags['authorization-mode'];
  const wrong = modes.filter((mode) => !isModeName(mode)).join(', ');
  if (wrong !== '') problems.push(`--authorization-mode: ${wrong} is not one of ${modeNames.join(', ')}`);
  const webhook = await accessWebhookSettings(flags, files);
  return modes.filter(isModeName).flatMap((mode): readonly AuthorizerChoice[] => {
    if (mode !== 'Webhook') return [{ mode }];
    return webhook ? [{ mode, webhook }] : [];
  });
}

/** Builds the authorization webhook settings from the flags. Returns undefined if no webhook is configured. */
async function accessWebhookSettings(flags: Flags, files: FlagFiles): Promise<AccessWebhookSettings | undefined> {
  const { problems } = files;
  const file = flags['authorization-webhook-config-file'];
  const hasWebhookMode = flags['authorization-mode'].includes('Webhook');
  if (hasWebhookMode && file === undefined) {
    problems.push("authorization-mode Webhook's authorization config file not passed");
  }
  if (!hasWebhookMode && file !== undefined) {
    problems.push('cannot specify --authorization-webhook-config-file without mode Webhook');
  }
  if (!hasWebhookMode || file === undefined) return undefined;
  const version = flags['authorization-webhook-version'];
  const common = await webhookSettings({ file, version, role: 'webhook authorizer' }, files);
  return (
    common && {
      ...common,
      authorizedTtlMs: durationMs(flags['authorization-webhook-cache-authorized-ttl']) ?? 0,
      unauthorizedTtlMs: durationMs(flags['authorization-webhook-cache-unauthorized-ttl']) ?? 0,
    }
  );
}
