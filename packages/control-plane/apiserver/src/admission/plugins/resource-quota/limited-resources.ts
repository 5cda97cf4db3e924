/**
 * Implements `limitedResources` of a ResourceQuotaConfiguration, which lists the scopes that a namespace may use only
 * if it has a quota for them.
 */
import { type KubeObject, type Resource, type ResourceQuota, isInScope } from '@flotilla/api';
import { type Parsed, list, mapping, oneOf, optional, text } from '@flotilla/base/schema';

const bounds = { min: 0, max: 100 };
const scope = mapping({
  scopeName: oneOf([
    'PriorityClass',
    'CrossNamespacePodAffinity',
    'Terminating',
    'NotTerminating',
    'BestEffort',
    'NotBestEffort',
    'VolumeAttributesClass',
  ]),
  operator: oneOf(['In', 'NotIn', 'Exists', 'DoesNotExist']),
  values: optional(list(text(/./u, 'a name'), bounds), []),
});
const limitedResource = mapping({
  apiGroup: optional(text(/^$/u, 'empty: only the core group has scopes'), ''),
  resource: oneOf(['pods', 'persistentvolumeclaims']),
  matchScopes: list(scope, bounds),
});

export const quotaSettingsSchema = mapping({
  apiVersion: text(/^apiserver\.config\.k8s\.io\/v1$/u, 'apiserver.config.k8s.io/v1'),
  kind: text(/^ResourceQuotaConfiguration$/u, 'ResourceQuotaConfiguration'),
  limitedResources: optional(list(limitedResource, bounds), []),
});

export type LimitedResource = Parsed<typeof limitedResource>;

/**
 * Returns an error message if a new object matches a scope listed in `limitedResources`, and no quota in the object's
 * namespace covers that scope. Otherwise returns undefined.
 */
export function missingQuota(
  limited: readonly LimitedResource[],
  quotas: readonly ResourceQuota[],
  { resource, object }: { readonly resource: Resource; readonly object: KubeObject },
): string | undefined {
  const isCovered = (name: string): boolean =>
    quotas.some((quota) => {
      const { scopes = [], scopeSelector } = quota.spec;
      const names = [...scopes, ...(scopeSelector?.matchExpressions ?? []).map(({ scopeName }) => scopeName)];
      return names.includes(name) && isInScope(quota, resource, object);
    });
  const uncovered = limited
    .flatMap((one) => (one.resource === resource.plural ? one.matchScopes : []))
    .filter((one) => isInScope({ spec: { scopeSelector: { matchExpressions: [one] } } }, resource, object))
    .filter(({ scopeName }) => !isCovered(scopeName))
    .map(({ scopeName, operator, values }) => `{${scopeName} ${operator} [${values.join(' ')}]}`);
  return uncovered.length === 0 ? undefined : `insufficient quota to match these scopes: [${uncovered.join(' ')}]`;
}
