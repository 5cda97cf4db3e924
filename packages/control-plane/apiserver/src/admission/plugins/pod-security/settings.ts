/**
 * Parses a PodSecurityConfiguration, which contains the default policy for namespaces without labels, and the
 * exemptions.
 */
import { type Schema, list, optional, record, text } from '@flotilla/base/schema';
import { type Policy, isLevel, isVersion, openPolicy } from './policy.ts';

export interface Exemptions {
  readonly usernames: readonly string[];
  readonly runtimeClasses: readonly string[];
  readonly namespaces: readonly string[];
}

export interface PodSecuritySettings {
  readonly defaults: Policy;
  readonly exemptions: Exemptions;
}

const noExemptions: Exemptions = { usernames: [], runtimeClasses: [], namespaces: [] };
export const plainSettings: PodSecuritySettings = { defaults: openPolicy, exemptions: noExemptions };

const level: Schema<Policy['enforce']['level']> = (value, path, report) => {
  if (typeof value === 'string' && isLevel(value)) return value;
  report(path, 'must be privileged, baseline or restricted');
  return 'restricted';
};
const version: Schema<string> = (value, path, report) => {
  if (typeof value === 'string' && isVersion(value)) return value;
  report(path, 'must be latest, or a version such as v1.30');
  return 'latest';
};
const names = optional(list(text(/./u, 'a name'), { min: 0, max: 10_000 }), []);

const configuration = record({
  apiVersion: text(
    /^pod-security\.admission\.config\.k8s\.io\/v1(alpha1|beta1)?$/u,
    'pod-security.admission.config.k8s.io/v1',
  ),
  kind: text(/^PodSecurityConfiguration$/u, 'PodSecurityConfiguration'),
  defaults: optional(
    record({
      enforce: optional(level, 'privileged'),
      'enforce-version': optional(version, 'latest'),
      audit: optional(level, 'privileged'),
      'audit-version': optional(version, 'latest'),
      warn: optional(level, 'privileged'),
      'warn-version': optional(version, 'latest'),
    }),
    undefined,
  ),
  exemptions: optional(record({ usernames: names, runtimeClasses: names, namespaces: names }), noExemptions),
});

export const podSecuritySchema: Schema<PodSecuritySettings> = (value, path, report) => {
  const { defaults: given, exemptions } = configuration(value, path, report);
  const defaults: Policy = given
    ? {
        enforce: { level: given.enforce, version: given['enforce-version'] },
        audit: { level: given.audit, version: given['audit-version'] },
        warn: { level: given.warn, version: given['warn-version'] },
      }
    : openPolicy;
  return { defaults, exemptions };
};
