/**
 * Defines the MutatingWebhookConfiguration and ValidatingWebhookConfiguration kinds. They register admission webhooks,
 * which the API server calls to mutate or validate an object before it is stored.
 */
import { ageColumn, integerColumn, nameColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, duplicateField, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type { Column } from '../../kind.ts';
import type {
  KubeObject,
  MutatingWebhook,
  MutatingWebhookConfiguration,
  ValidatingWebhook,
  ValidatingWebhookConfiguration,
} from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, findRepeatedIndexes, knownValue } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import {
  conditionErrors,
  defaultRule,
  failurePolicies,
  matchPolicies,
  reinvocationPolicies,
  ruleErrors,
} from './match-rules.ts';
import { clientErrors, defaultClient, reviewVersionErrors, reviewVersions } from '../../validation/webhook-client.ts';

type Webhook = MutatingWebhook | ValidatingWebhook;

interface Configuration<W extends Webhook> extends KubeObject {
  readonly webhooks?: readonly W[] | undefined;
}

const sideEffects: readonly string[] = ['None', 'NoneOnDryRun'];

function nameErrors(name: string, path: string): readonly FieldError[] {
  if (name === '') return [requiredField(path)];
  const problems = dnsSubdomainProblems(name);
  if (problems.length > 0) return [invalidField(path, name, problems.join(','))];
  if (name.split('.').length >= 3) return [];
  return [invalidField(path, name, 'should be a domain with at least three segments separated by dots')];
}

function sideEffectErrors(value = '', path: string): readonly FieldError[] {
  if (value === '') return [requiredField(path, `must specify one of ${sideEffects.join(', ')}`)];
  return sideEffects.includes(value) ? [] : [notSupported(path, value, sideEffects)];
}

function webhookErrors(webhook: Webhook, path: string): readonly FieldError[] {
  const { timeoutSeconds = 10 } = webhook;
  return [
    ...nameErrors(webhook.name, `${path}.name`),
    ...checkEach(webhook.rules, `${path}.rules`, ruleErrors),
    ...knownValue(`${path}.failurePolicy`, webhook.failurePolicy, failurePolicies),
    ...knownValue(`${path}.matchPolicy`, webhook.matchPolicy, matchPolicies),
    ...sideEffectErrors(webhook.sideEffects, `${path}.sideEffects`),
    ...(timeoutSeconds < 1 || timeoutSeconds > 30
      ? [invalidField(`${path}.timeoutSeconds`, timeoutSeconds, 'the timeout value must be between 1 and 30 seconds')]
      : []),
    ...validateLabelSelector(webhook.namespaceSelector, `${path}.namespaceSelector`),
    ...validateLabelSelector(webhook.objectSelector, `${path}.objectSelector`),
    ...('reinvocationPolicy' in webhook
      ? knownValue(`${path}.reinvocationPolicy`, webhook.reinvocationPolicy, reinvocationPolicies)
      : []),
    ...clientErrors(webhook.clientConfig, `${path}.clientConfig`),
    ...conditionErrors(webhook.matchConditions, `${path}.matchConditions`),
    ...reviewVersionErrors(
      webhook.admissionReviewVersions,
      `${path}.admissionReviewVersions`,
      `must specify one of ${reviewVersions.join(', ')}`,
    ),
  ];
}

function validate({ webhooks }: Configuration<Webhook>): readonly FieldError[] {
  const again = findRepeatedIndexes(webhooks, ({ name }) => name);
  return checkEach(webhooks, 'webhooks', (webhook, path, index) => [
    ...webhookErrors(webhook, path),
    ...(again.has(index) ? [duplicateField(`${path}.name`, webhook.name)] : []),
  ]);
}

function defaultWebhook<W extends Webhook>(webhook: W): W {
  const defaults = {
    failurePolicy: 'Fail',
    matchPolicy: 'Equivalent',
    namespaceSelector: {},
    objectSelector: {},
    timeoutSeconds: 10,
  };
  return {
    ...withDefaults(defaults, webhook as Webhook),
    ...(webhook.rules && { rules: webhook.rules.map(defaultRule) }),
    clientConfig: defaultClient(webhook.clientConfig),
  } as W;
}

function columns<T extends Configuration<Webhook>>(): readonly Column<T>[] {
  const count = integerColumn<T>(
    { name: 'Webhooks', description: 'The number of webhooks in the configuration.' },
    ({ webhooks = [] }) => webhooks.length,
  );
  return [nameColumn, count, ageColumn];
}

/** The resources for which admission is never called, because authentication and authorization depend on them. */
const excludedResources = [
  'localsubjectaccessreviews.authorization.k8s.io',
  'selfsubjectaccessreviews.authorization.k8s.io',
  'selfsubjectreviews.authentication.k8s.io',
  'selfsubjectrulesreviews.authorization.k8s.io',
  'subjectaccessreviews.authorization.k8s.io',
  'tokenreviews.authentication.k8s.io',
];

function warnings({ webhooks }: MutatingWebhookConfiguration | ValidatingWebhookConfiguration): readonly string[] {
  return checkEach(webhooks, 'webhooks', ({ rules }, path) =>
    checkEach(rules, `${path}.rules`, ({ apiGroups = [], resources = [] }, at) =>
      excludedResources
        .filter(
          (name) => apiGroups.includes(name.replace(/^\w+\./u, '')) && resources.includes(name.replace(/\..*/u, '')),
        )
        .map((name) => `${at}: ${name} is excluded from admission webhooks; this rule will have no effect`),
    ),
  );
}

const shared = {
  group: 'admissionregistration.k8s.io',
  version: 'v1',
  categories: ['api-extensions'],
  namespaced: false,
  nameRule: dnsSubdomainProblems,
  takesPlainFinalizers: true,
  validate,
  warnings,
  strategy: { allowUnconditionalUpdate: false },
} as const;

export const mutatingWebhookConfigurations = defineKind<MutatingWebhookConfiguration>({
  ...shared,
  kind: 'MutatingWebhookConfiguration',
  plural: 'mutatingwebhookconfigurations',
  model: loadModel('admissionregistration/v1', 'MutatingWebhookConfiguration'),
  columns: columns(),
  defaults: (object) => ({
    ...object,
    ...(object.webhooks && {
      webhooks: object.webhooks.map((webhook) => ({
        ...defaultWebhook(webhook),
        reinvocationPolicy: webhook.reinvocationPolicy ?? 'Never',
      })),
    }),
  }),
  raisesGeneration: whenFieldChanged('webhooks'),
});

export const validatingWebhookConfigurations = defineKind<ValidatingWebhookConfiguration>({
  ...shared,
  kind: 'ValidatingWebhookConfiguration',
  plural: 'validatingwebhookconfigurations',
  model: loadModel('admissionregistration/v1', 'ValidatingWebhookConfiguration'),
  columns: columns(),
  defaults: (object) => ({
    ...object,
    ...(object.webhooks && { webhooks: object.webhooks.map(defaultWebhook) }),
  }),
  raisesGeneration: whenFieldChanged('webhooks'),
});
