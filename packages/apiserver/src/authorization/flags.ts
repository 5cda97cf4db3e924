/** The flags of authorisation. */
import { type OptionTable, type OptionValues, durationMs, durationProblem } from '@flotilla/base';
import { webhookSettings } from '../egress/review-webhook.ts';
import { readAuthorizers } from './configuration.ts';
import { type AuthorizerChoice, isModeName, modeNames } from './modes.ts';
import type { AccessWebhookSettings } from './webhook.ts';

export const authorizationOptionTable = {
  'authorization-mode': {
    kind: 'list',
    default: ['Node', 'RBAC'],
    placeholder: 'NAME,…',
    help: `What decides on access, in this order: ${modeNames.join(', ')}`,
  },
  'authorization-config': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'An AuthorizationConfiguration; it replaces the other flags of authorisation',
  },
  'authorization-webhook-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'The server that the mode Webhook asks, as a kubeconfig',
  },
  'authorization-webhook-version': {
    kind: 'string',
    default: 'v1beta1',
    placeholder: 'VERSION',
    help: 'The version of the SubjectAccessReview that it is sent: v1 or v1beta1',
  },
  'authorization-webhook-cache-authorized-ttl': {
    kind: 'string',
    default: '5m',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'How long its answers stay good that allow something',
  },
  'authorization-webhook-cache-unauthorized-ttl': {
    kind: 'string',
    default: '30s',
    placeholder: 'DURATION',
    check: durationProblem,
    help: 'How long all its other answers stay good',
  },
} as const satisfies OptionTable;

type Flags = OptionValues<typeof authorizationOptionTable>;

/** Adds every error in the flags to `problems`. */
export async function authorizerChoices(flags: Flags, problems: string[]): Promise<readonly AuthorizerChoice[]> {
  const file = flags['authorization-config'];
  if (file !== undefined) {
    const { default: modes } = authorizationOptionTable['authorization-mode'];
    const others = flags['authorization-webhook-config-file'] ?? flags['authorization-mode'].join();
    if (others !== modes.join()) {
      problems.push(
        '--authorization-config can not be specified when --authorization-mode or --authorization-webhook-* flags are defined',
      );
    }
    return readAuthorizers(file);
  }
  const words = flags['authorization-mode'];
  const wrong = words.filter((word) => !isModeName(word)).join(', ');
  if (wrong !== '') problems.push(`--authorization-mode: ${wrong} is none of ${modeNames.join(', ')}`);
  const webhook = await accessWebhookSettings(flags, problems);
  return words.filter(isModeName).flatMap((mode): readonly AuthorizerChoice[] => {
    if (mode !== 'Webhook') return [{ mode }];
    return webhook ? [{ mode, webhook }] : [];
  });
}

/** Undefined: no webhook decides. */
async function accessWebhookSettings(flags: Flags, problems: string[]): Promise<AccessWebhookSettings | undefined> {
  const file = flags['authorization-webhook-config-file'];
  const isAsked = flags['authorization-mode'].includes('Webhook');
  if (isAsked && file === undefined) {
    problems.push("authorization-mode Webhook's authorization config file not passed");
  }
  if (!isAsked && file !== undefined) {
    problems.push('cannot specify --authorization-webhook-config-file without mode Webhook');
  }
  if (!isAsked || file === undefined) return undefined;
  const version = flags['authorization-webhook-version'];
  const common = await webhookSettings({ file, version, role: 'webhook authorizer' }, problems);
  return (
    common && {
      ...common,
      authorizedTtlMs: durationMs(flags['authorization-webhook-cache-authorized-ttl']) ?? 0,
      unauthorizedTtlMs: durationMs(flags['authorization-webhook-cache-unauthorized-ttl']) ?? 0,
    }
  );
}
