/**
 * The list of all controllers. To add a controller, create a folder for it next to this file and add it to the list.
 */
import { admissionPolicyStatusController } from './admission-policy-status/index.ts';
import { attachDetachController } from './attach-detach/index.ts';
import { bootstrapSigner } from './bootstrap-signer/index.ts';
import { certificateApprovingController } from './certificate-approving/index.ts';
import { certificateRequestCleaner, podCertificateRequestCleaner } from './certificate-request-cleaner/index.ts';
import { certificateSigningController } from './certificate-signing/index.ts';
import { cloudNodeLifecycleController } from './cloud-node-lifecycle/index.ts';
import { cloudNodeController } from './cloud-node/index.ts';
import { clusterRoleAggregationController } from './cluster-role-aggregation/index.ts';
import { cronJobController } from './cron-job/index.ts';
import { daemonSetController } from './daemon-set/index.ts';
import { deploymentController } from './deployment/index.ts';
import { deviceTaintEvictionController } from './device-taint-eviction/index.ts';
import { disruptionController } from './disruption/index.ts';
import { endpointSliceMirroringController } from './endpoint-slice-mirroring/index.ts';
import { endpointSliceController } from './endpoint-slice/index.ts';
import { endpointsController } from './endpoints/index.ts';
import { ephemeralVolumeController } from './ephemeral-volume/index.ts';
import type { ControllerDefinition } from './framework/controller.ts';
import { garbageCollector } from './garbage-collector/index.ts';
import { horizontalPodAutoscalerController } from './horizontal-pod-autoscaler/index.ts';
import { jobController } from './job/index.ts';
import { nodeIdentityController } from './node-identity/index.ts';
import { legacyTokenCleaner } from './legacy-token-cleaner/index.ts';
import { loadBalancerController } from './load-balancer/index.ts';
import { localVolumeProvisioner } from './local-volumes/index.ts';
import { namespaceController } from './namespace/index.ts';
import { nodeIpamController } from './node-ipam/index.ts';
import { nodeLifecycleController } from './node-lifecycle/index.ts';
import { nodeTtlController } from './node-ttl/index.ts';
import { podGarbageCollector } from './pod-gc/index.ts';
import { podGroupProtectionController } from './pod-group-protection/index.ts';
import { rebalanceController } from './rebalance/index.ts';
import { replicaSetController } from './replica-set/index.ts';
import { replicationController } from './replication-controller/index.ts';
import { resourceClaimController } from './resource-claim/index.ts';
import { resourceQuotaController } from './resource-quota/index.ts';
import { rootCaPublisher } from './root-ca-publisher/index.ts';
import { serviceAccountTokenController } from './service-account-token/index.ts';
import { serviceAccountController } from './service-account/index.ts';
import { serviceCidrController } from './service-cidr/index.ts';
import { statefulSetController } from './stateful-set/index.ts';
import { storageVersionMigrator } from './storage-version-migrator/index.ts';
import { taintEvictionController } from './taint-eviction/index.ts';
import { tokenCleaner } from './token-cleaner/index.ts';
import { trustBundlePublisher } from './trust-bundle-publisher/index.ts';
import { ttlAfterFinishedController } from './ttl-after-finished/index.ts';
import { volumeBinder } from './volume-binder/index.ts';
import { volumeExpander } from './volume-expander/index.ts';
import {
  attributesClassProtectionController,
  claimProtectionController,
  volumeProtectionController,
} from './volume-protection/index.ts';

export const allControllers: readonly ControllerDefinition[] = [
  deploymentController,
  replicaSetController,
  replicationController,
  statefulSetController,
  daemonSetController,
  jobController,
  cronJobController,
  ttlAfterFinishedController,
  horizontalPodAutoscalerController,
  disruptionController,
  volumeBinder,
  volumeExpander,
  localVolumeProvisioner,
  claimProtectionController,
  volumeProtectionController,
  attributesClassProtectionController,
  ephemeralVolumeController,
  attachDetachController,
  resourceClaimController,
  deviceTaintEvictionController,
  podGroupProtectionController,
  endpointSliceController,
  endpointsController,
  endpointSliceMirroringController,
  serviceCidrController,
  namespaceController,
  garbageCollector,
  nodeLifecycleController,
  nodeIpamController,
  nodeTtlController,
  taintEvictionController,
  rebalanceController,
  podGarbageCollector,
  cloudNodeController,
  cloudNodeLifecycleController,
  loadBalancerController,
  resourceQuotaController,
  serviceAccountController,
  serviceAccountTokenController,
  legacyTokenCleaner,
  rootCaPublisher,
  trustBundlePublisher,
  storageVersionMigrator,
  clusterRoleAggregationController,
  admissionPolicyStatusController,
  certificateApprovingController,
  certificateSigningController,
  certificateRequestCleaner,
  podCertificateRequestCleaner,
  tokenCleaner,
  bootstrapSigner,
  nodeIdentityController,
];

const runsByDefault = ({ isOffByDefault = false }: ControllerDefinition): boolean => !isOffByDefault;

/** Replaces legacy controller names in the `--controllers` entries with their current names. */
function today(specs: readonly string[]): readonly string[] {
  return specs.map((word) => {
    const [sign, name] = word.startsWith('-') ? ['-', word.slice(1)] : ['', word];
    return sign + (legacyNames.get(name) ?? name);
  });
}

/**
 * Returns the controllers that the `--controllers` entries select: `*` means all that run by default, `foo` enables a
 * controller, and `-foo` disables it. Unknown names are ignored here and reported by `unknownControllers`.
 */
export function chosenControllers(specs: readonly string[]): readonly ControllerDefinition[] {
  const wanted = today(specs);
  return allControllers.filter((controller) => {
    if (wanted.includes(`-${controller.name}`)) return false;
    return wanted.includes(controller.name) || (wanted.includes('*') && runsByDefault(controller));
  });
}

/**
 * The Kubernetes controllers that Flotilla does not implement. `--controllers` may disable them, as k3s does with
 * `-route`, but may not enable them.
 */
const absentControllers = [
  'node-route-controller',
  'selinux-warning-controller',
  'storageversion-garbage-collector-controller',
];

/**
 * Returns the `--controllers` entries that name an unknown controller or enable an unimplemented one, spelled as the
 * user wrote them.
 */
export function unknownControllers(specs: readonly string[]): readonly string[] {
  const names = new Set([
    '*',
    ...allControllers.flatMap(({ name }) => [name, `-${name}`]),
    ...absentControllers.map((name) => `-${name}`),
  ]);
  return specs.filter((word) => !today([word]).every((name) => names.has(name)));
}

/**
 * Maps the controller names from before Kubernetes 1.28 to the current names. `--controllers` accepts the old names
 * because kubeadm still uses them.
 */
const legacyNames: ReadonlyMap<string, string> = new Map([
  ['attachdetach', 'persistentvolume-attach-detach-controller'],
  ['bootstrapsigner', 'bootstrap-signer-controller'],
  ['cloud-node', 'cloud-node-controller'],
  ['cloud-node-lifecycle', 'cloud-node-lifecycle-controller'],
  ['clusterrole-aggregation', 'clusterrole-aggregation-controller'],
  ['cronjob', 'cronjob-controller'],
  ['csrapproving', 'certificatesigningrequest-approving-controller'],
  ['csrcleaner', 'certificatesigningrequest-cleaner-controller'],
  ['csrsigning', 'certificatesigningrequest-signing-controller'],
  ['daemonset', 'daemonset-controller'],
  ['deployment', 'deployment-controller'],
  ['disruption', 'disruption-controller'],
  ['endpoint', 'endpoints-controller'],
  ['endpointslice', 'endpointslice-controller'],
  ['endpointslicemirroring', 'endpointslice-mirroring-controller'],
  ['ephemeral-volume', 'ephemeral-volume-controller'],
  ['garbagecollector', 'garbage-collector-controller'],
  ['horizontalpodautoscaling', 'horizontal-pod-autoscaler-controller'],
  ['job', 'job-controller'],
  ['legacy-service-account-token-cleaner', 'legacy-serviceaccount-token-cleaner-controller'],
  ['namespace', 'namespace-controller'],
  ['nodeipam', 'node-ipam-controller'],
  ['nodelifecycle', 'node-lifecycle-controller'],
  ['persistentvolume-binder', 'persistentvolume-binder-controller'],
  ['persistentvolume-expander', 'persistentvolume-expander-controller'],
  ['podgc', 'pod-garbage-collector-controller'],
  ['pv-protection', 'persistentvolume-protection-controller'],
  ['pvc-protection', 'persistentvolumeclaim-protection-controller'],
  ['replicaset', 'replicaset-controller'],
  ['replicationcontroller', 'replicationcontroller-controller'],
  ['resource-claim-controller', 'resourceclaim-controller'],
  ['resourcequota', 'resourcequota-controller'],
  ['root-ca-cert-publisher', 'root-ca-certificate-publisher-controller'],
  ['route', 'node-route-controller'],
  ['service', 'service-lb-controller'],
  ['serviceaccount', 'serviceaccount-controller'],
  ['serviceaccount-token', 'serviceaccount-token-controller'],
  ['statefulset', 'statefulset-controller'],
  ['storage-version-gc', 'storageversion-garbage-collector-controller'],
  ['tokencleaner', 'token-cleaner-controller'],
  ['ttl', 'ttl-controller'],
  ['ttl-after-finished', 'ttl-after-finished-controller'],
]);
