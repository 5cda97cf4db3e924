/**
 * Reads `--authorization-config`: an AuthorizationConfiguration, which may have several webhooks, each with match
 * conditions.
 */
import { dirname, resolve } from 'node:path';
import { accessReviewScope } from '@flotilla/api';
import { durationMs } from '@flotilla/base';
import { type Parsed, boolean, converted, list, mapping, oneOf, optional, refined, text } from '@flotilla/base/schema';
import type { FileSource } from '../config/file-source.ts';
import { invalidConfiguration, readConfiguration } from '../config/files.ts';
import { reviewVersions, webhookSettings } from '../egress/review-webhook.ts';
import { celExpressionSchema } from '../config/expressions.ts';
import { type AuthorizerChoice, modeNames } from './modes.ts';
import type { AccessWebhookSettings } from './webhook.ts';

const longestTimeoutMs = 30_000;

const durationText = text((value) => durationMs(value) !== undefined, 'a duration such as 5s or 10m');
const duration = converted(durationText, (value) => durationMs(value) ?? 0);
const timeout = refined(duration, (ms) => ms > longestTimeoutMs && 'must be 30s at most');
const condition = mapping({ expression: celExpressionSchema(accessReviewScope, ['bool']) });

const webhook = mapping({
  authorizedTTL: optional(duration, 300_000),
  cacheAuthorizedRequests: optional(boolean, true),
  unauthorizedTTL: optional(duration, 30_000),
  cacheUnauthorizedRequests: optional(boolean, true),
  timeout,
  subjectAccessReviewVersion: oneOf(reviewVersions),
  matchConditionSubjectAccessReviewVersion: optional(oneOf(['v1']), 'v1'),
  failurePolicy: oneOf(['NoOpinion', 'Deny']),
  connectionInfo: mapping({
    type: oneOf(['KubeConfigFile']),
    kubeConfigFile: text(/./u, 'the path of a kubeconfig'),
  }),
  matchConditions: optional(list(condition, { min: 0, max: 64 }), []),
});

const schema = mapping({
  apiVersion: text(/^apiserver\.config\.k8s\.io\/v1(alpha1|beta1)?$/u, 'apiserver.config.k8s.io/v1'),
  kind: text(/^AuthorizationConfiguration$/u, 'AuthorizationConfiguration'),
  authorizers: list(
    mapping({
      type: oneOf(modeNames),
      name: text(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/u, 'a name that consists of lowercase letters, digits, - and .'),
      webhook: optional(webhook),
    }),
    { min: 1, max: 100 },
  ),
});

/**
 * Reads an AuthorizationConfiguration file and returns its authorizers in order.
 * @throws OperatingError `INVALID_OPTIONS` if the file is unreadable or invalid.
 */
export async function readAuthorizers(file: string, source: FileSource): Promise<readonly AuthorizerChoice[]> {
  const { authorizers } = await readConfiguration(file, schema, source);
  const choices: AuthorizerChoice[] = [];
  const seen = new Set<string>();
  for (const { type, name, webhook: settings } of authorizers) {
    // Only the Webhook type may appear more than once.
    const key = type === 'Webhook' ? `Webhook ${name}` : type;
    if (seen.has(key)) throw invalidConfiguration(file, `the authorizer ${JSON.stringify(key)} is listed twice`);
    seen.add(key);
    if ((type === 'Webhook') !== (settings !== undefined)) {
      throw invalidConfiguration(
        file,
        `authorizer ${name}: \`webhook\` is required for the type Webhook, and not allowed for other types`,
      );
    }
    choices.push(
      type === 'Webhook' ? { mode: type, webhook: await webhookOf(file, settings, source) } : { mode: type },
    );
  }
  return choices;
}

async function webhookOf(
  file: string,
  settings: Parsed<typeof webhook> | undefined,
  source: FileSource,
): Promise<AccessWebhookSettings> {
  const problems: string[] = [];
  const path = resolve(dirname(file), settings?.connectionInfo.kubeConfigFile ?? '');
  const version = settings?.subjectAccessReviewVersion ?? '';
  const common = await webhookSettings({ file: path, version, role: 'webhook authorizer' }, { source, problems });
  if (!common || !settings) throw invalidConfiguration(file, problems.join('; '));
  return {
    ...common,
    timeoutMs: settings.timeout,
    authorizedTtlMs: settings.cacheAuthorizedRequests ? settings.authorizedTTL : 0,
    unauthorizedTtlMs: settings.cacheUnauthorizedRequests ? settings.unauthorizedTTL : 0,
    conditions: settings.matchConditions.flatMap((one) => one.expression ?? []),
    deniesOnFailure: settings.failurePolicy === 'Deny',
  };
}
