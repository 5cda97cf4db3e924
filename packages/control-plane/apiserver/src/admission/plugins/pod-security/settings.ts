/**
 * Parses a PodSecurityConfiguration, which contains the default policy for namespaces without labels, and the
 * exemptions.
 */
import { type KubeObject, defaultEnforceAnnotation } from '@flotilla/api';
import { converted, list, mapping, oneOf, optional, text } from '@flotilla/base/schema';
import { type Policy, isVersion, levels, openPolicy } from './policy.ts';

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

const level = oneOf(levels);
const version = text(isVersion, 'latest, or a version such as v1.30');
const names = optional(list(text(/./u, 'a name'), { min: 0, max: 10_000 }), []);

const configuration = mapping({
  apiVersion: text(
    /^pod-security\.admission\.config\.k8s\.io\/v1(alpha1|beta1)?$/u,
    'pod-security.admission.config.k8s.io/v1',
  ),
  kind: text(/^PodSecurityConfiguration$/u, 'PodSecurityConfiguration'),
  defaults: optional(
    mapping({
      enforce: optional(level, 'privileged'),
      'enforce-version': optional(version, 'latest'),
      audit: optional(level, 'privileged'),
      'audit-version': optional(version, 'latest'),
      warn: optional(level, 'privileged'),
      'warn-version': optional(version, 'latest'),
    }),
  ),
  exemptions: optional(mapping({ usernames: names, runtimeClasses: names, namespaces: names }), noExemptions),
});

export const podSecuritySchema = converted(configuration, ({ defaults: given, exemptions }): PodSecuritySettings => {
  const defaults: Policy = given
    ? {
        enforce: { level: given.enforce, version: given['enforce-version'] },
        audit: { level: given.audit, version: given['audit-version'] },
        warn: { level: given.warn, version: given['warn-version'] },
      }
    : openPolicy;
  return { defaults, exemptions };
});

/** Returns the level that a namespace without a label enforces, or undefined if its pods may be privileged. */
export function defaultLevelOf(name: string, { defaults, exemptions }: PodSecuritySettings): string | undefined {
  const { level } = defaults.enforce;
  return level === 'privileged' || exemptions.namespaces.includes(name) ? undefined : level;
}

export function withDefaultLevel(namespace: KubeObject, settings: PodSecuritySettings): KubeObject {
  const { metadata } = namespace;
  const level = defaultLevelOf(metadata.name, settings);
  if (level === undefined || metadata.annotations?.[defaultEnforceAnnotation] === level) return namespace;
  return {
    ...namespace,
    metadata: { ...metadata, annotations: { ...metadata.annotations, [defaultEnforceAnnotation]: level } },
  };
}
