/** Lists the admission plugins in the same order as Kubernetes, and selects the plugins that are enabled. */
import { type KindRegistry } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { WebhookClient } from '../../egress/post-json.ts';
import type { PluginSettings } from './configuration.ts';
import type { AdmissionMetrics } from '../metrics.ts';
import type { AdmissionPlugin } from '../plugin.ts';
import { blockedIngresses } from './blocked-ingresses.ts';
import {
  certificateApproval,
  certificateRequester,
  certificateSigning,
  certificateSubjectRestriction,
  clusterTrustBundleAttest,
  podCertificateSigning,
} from './certificate-requests.ts';
import { creationRight } from './creation-right.ts';
import { defaultIngressClass, defaultStorageClass } from './default-class.ts';
import { type TolerationDefaults, defaultTolerationSeconds } from './default-toleration-seconds.ts';
import { denyServiceExternalIPs } from './deny-service-external-ips.ts';
import { deviceRights } from './device-rights.ts';
import { disabledAddons } from './disabled-addons.ts';
import { podGroupProtection, storageObjectInUseProtection } from './in-use-protection.ts';
import { ingressRestriction } from './ingress-restriction.ts';
import { limitRanger } from './limit-ranger.ts';
import { namespaceLifecycle } from './namespace-lifecycle.ts';
import { nodeIsolation } from './node-isolation.ts';
import { nodeRestriction } from './node-restriction/node-restriction.ts';
import { ownerReferencesPermissionEnforcement } from './owner-references-permission-enforcement.ts';
import { parameterRights } from './parameter-rights.ts';
import { persistentVolumeClaimResize } from './persistent-volume-claim-resize.ts';
import { nodeDeclaredFeatureValidator, podResizeValidator } from './pod-resize.ts';
import { podSecurity } from './pod-security/index.ts';
import { plainSettings } from './pod-security/settings.ts';
import { podTopologyLabels } from './pod-topology-labels.ts';
import { priority } from './priority.ts';
import { resourceQuota } from './resource-quota/index.ts';
import { type RoleRights, roleGrants } from './role-grants.ts';
import { runtimeClass } from './runtime-class.ts';
import { type AccountDependencies, serviceAccount } from './service-account.ts';
import { serviceIsolation } from './service-isolation.ts';
import { suspendedClaims } from './suspended-claims.ts';
import { taintNodesByCondition } from './taint-nodes-by-condition.ts';
import { mutatingPolicies } from '../policy/mutating.ts';
import { validatingPolicies } from '../policy/validating.ts';
import { reservedStaticNames, withStaticManifests } from '../static/plugins.ts';
import { mutatingWebhooks } from '../webhook/mutating.ts';
import { webhookCaller } from '../webhook/review.ts';
import { validatingWebhooks } from '../webhook/validating.ts';

export interface PluginDependencies extends AccountDependencies {
  readonly rights: RoleRights;
  readonly kinds: () => KindRegistry;
  readonly tolerations: TolerationDefaults;
  readonly settings: PluginSettings;
  readonly webhookClient: WebhookClient;
  readonly metrics: AdmissionMetrics;
}

/** Plugin names, as in `--enable-admission-plugins` and `--disable-admission-plugins`. */
export interface PluginChoice {
  readonly enabled: readonly string[];
  readonly disabled: readonly string[];
}

const offByDefault = new Set([
  'DenyServiceExternalIPs',
  'NodeIsolation',
  'OwnerReferencesPermissionEnforcement',
  'ServiceIsolation',
]);

function allPlugins({
  clock,
  webhookClient,
  givesTokens,
  kinds,
  metrics,
  randomness,
  rights,
  settings,
  tolerations,
}: PluginDependencies): readonly AdmissionPlugin[] {
  const { allows } = rights;
  return [
    namespaceLifecycle,
    limitRanger,
    serviceAccount({ clock, randomness, givesTokens }),
    nodeRestriction(allows),
    nodeIsolation,
    taintNodesByCondition,
    podSecurity(settings.podSecurity ?? plainSettings),
    priority,
    defaultTolerationSeconds(tolerations),
    defaultStorageClass,
    storageObjectInUseProtection,
    podGroupProtection,
    ownerReferencesPermissionEnforcement(allows, kinds),
    persistentVolumeClaimResize,
    runtimeClass,
    certificateApproval(allows),
    certificateSigning(allows),
    clusterTrustBundleAttest(allows),
    certificateSubjectRestriction,
    defaultIngressClass,
    denyServiceExternalIPs,
    serviceIsolation,
    podTopologyLabels,
    nodeDeclaredFeatureValidator,
    podResizeValidator,
    mutatingPolicies(allows, kinds),
    mutatingWebhooks(allows, webhookCaller('admit', webhookClient, metrics)),
    validatingPolicies(allows, kinds),
    validatingWebhooks(allows, webhookCaller('validate', webhookClient, metrics)),
    resourceQuota(clock, settings.limitedResources),
  ];
}

/**
 * Returns the admission plugins to run, in order.
 * @throws OperatingError `INVALID_OPTIONS` if a plugin name is unknown, or is both enabled and disabled.
 */
export function chosenPlugins(
  dependencies: PluginDependencies,
  { enabled, disabled }: PluginChoice,
): readonly AdmissionPlugin[] {
  const all = allPlugins(dependencies);
  const names = new Set(all.map(({ name }) => name));
  const unknown = [...enabled, ...disabled].filter((name) => !names.has(name));
  const both = enabled.filter((name) => disabled.includes(name));
  const problems = [
    ...unknown.map((name) => `admission plugin ${JSON.stringify(name)} is unknown; known are ${[...names].join(', ')}`),
    ...both.map((name) => `admission plugin ${JSON.stringify(name)} is both enabled and disabled`),
  ];
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  const isChosen = ({ name }: AdmissionPlugin): boolean =>
    !disabled.includes(name) && (enabled.includes(name) || !offByDefault.has(name));
  const { rights, kinds, settings } = dependencies;
  // The plugins that are listed by name below cannot be disabled, because Kubernetes has no admission plugins that
  // correspond to them. `certificateRequester` runs after all other mutations, so that no webhook or policy can change
  // the recorded requester.
  return [
    creationRight(rights.allows),
    roleGrants(rights),
    parameterRights(rights.allows, kinds),
    deviceRights(rights.allows),
    podCertificateSigning(rights.allows),
    ingressRestriction,
    reservedStaticNames,
    ...all.filter(isChosen).flatMap((plugin) => withStaticManifests(plugin, settings.staticManifests ?? [])),
    disabledAddons,
    blockedIngresses,
    suspendedClaims,
    certificateRequester,
  ];
}
