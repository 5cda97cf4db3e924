/**
 * Tables of valid values for the shape generator. They supply what the schemas do not express: formats, unique keys,
 * and fields that depend on each other. A field without a row here gets a plain value, and a struct gets its required
 * fields. `shapes.test.ts` fails if a collection needs a row and has none.
 *
 * Each value is generated from an index, and values with the same index match: mount 7 refers to volume 7, and label
 * key 7 is `k7` in every map and list.
 */
import type { JsonObject } from '@flotilla/base';

type Row<T = unknown> = (index: number) => T;

const time = '2026-01-01T00:00:00Z';
const address = (i: number): string => `11.${(i >> 15) & 255}.${(i >> 7) & 255}.${(i & 127) * 2 + 1}`;
const port = (i: number): number => (i % 65_535) + 1;
const named = (i: number) => ({ name: `v${i}` });
const container = (prefix: string) => (i: number) => ({ name: `${prefix}${i}`, image: 'none' });
const containerStatus = (prefix: string) => (i: number) => ({ ...container(prefix)(i), state: { running: {} } });
const condition = (i: number) => ({ type: `T${i}`, status: 'True', reason: 'R', lastTransitionTime: time });
const requirement = (i: number) => ({ key: `e${i}`, operator: 'NotIn', values: ['v'] });
const affinityTerm = () => ({ topologyKey: 'kubernetes.io/hostname', labelSelector: {} });
const backend = (i: number) => ({ service: { name: `v${i}`, port: { number: 80 } } });
const httpPath = (i: number) => ({ path: `/v${i}`, pathType: 'Prefix', backend: backend(i) });
const matchRule = (i: number) => ({
  operations: ['CREATE'],
  apiGroups: ['none.example'],
  apiVersions: ['v1'],
  resources: [`v${i}`],
});
const webhook = (i: number) => ({
  name: `v${i}.example.com`,
  clientConfig: { url: 'https://127.0.0.1:1' },
  sideEffects: 'None',
  admissionReviewVersions: ['v1'],
});
const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
const metricTarget = { type: 'AverageValue', averageValue: '1' };
const metric = (i: number) => ({ metric: named(i), target: metricTarget });
const opaque = { driver: 'example.com', parameters: {} };
const device = (i: number) => ({ driver: 'example.com', pool: 'p', device: `v${i}` });
const iscsi = () => ({ targetPortal: 'a', iqn: 'iqn.2001-04.com.example:a', lun: 1 });
const variableSources: readonly Row<JsonObject>[] = [
  () => ({ value: 'v' }),
  (i) => ({ value: `$(V${i - 1})` }),
  (i) => ({ valueFrom: { fieldRef: { fieldPath: `metadata.labels['k${i}']` } } }),
  (i) => ({ valueFrom: { configMapKeyRef: { name: 'v0', key: `k${i}`, optional: true } } }),
  (i) => ({ valueFrom: { secretKeyRef: { name: 'v0', key: `k${i}`, optional: true } } }),
];

/**
 * Maps each struct type to a function that builds a valid struct of that type from an item's index. The generator adds
 * any required fields that a function omits.
 */
export const structs: Readonly<Record<string, Row<JsonObject>>> = {
  OwnerReference: (i) => ({ apiVersion: 'v1', kind: 'ConfigMap', name: `v${i}`, uid: `u${i}` }),
  ManagedFieldsEntry: (i) => ({
    manager: `v${i}`,
    operation: i % 2 === 0 ? 'Apply' : 'Update',
    apiVersion: 'v1',
    fieldsType: 'FieldsV1',
    fieldsV1: { 'f:metadata': { 'f:labels': { [`f:k${i}`]: {} } } },
  }),
  Condition: condition,
  LabelSelectorRequirement: requirement,
  FieldSelectorRequirement: requirement,
  NodeSelectorRequirement: requirement,
  NodeSelector: () => ({ nodeSelectorTerms: [{}] }),
  NodeSelectorTerm: (i) => ({ matchExpressions: [requirement(i)] }),
  LocalObjectReference: named,
  ObjectReference: named,

  Container: container('c'),
  ContainerPort: (i) => ({ name: `p${i}`, containerPort: port(i) }),
  EnvVar: (i) => ({ name: `V${i}`, ...variableSources[i % variableSources.length]?.(i) }),
  EnvFromSource: (i) => ({ prefix: `P${i}`, configMapRef: { name: 'v0', optional: true } }),
  ContainerResizePolicy: (i) => ({ resourceName: i % 2 === 0 ? 'cpu' : 'memory', restartPolicy: 'NotRequired' }),
  ContainerRestartRule: () => ({ action: 'Restart', exitCodes: { operator: 'In' } }),
  VolumeMount: (i) => ({ name: `v${i}`, mountPath: `/v${i}` }),
  VolumeDevice: (i) => ({ name: `v${i}`, devicePath: `/dev/v${i}` }),
  HTTPGetAction: () => ({ port: 80 }),
  KeyToPath: (i) => ({ key: `k${i}`, path: `v${i}` }),
  DownwardAPIVolumeFile: (i) => ({ path: `v${i}`, fieldRef: { fieldPath: 'metadata.labels' } }),
  SecretVolumeSource: (i) => ({ secretName: `v${i}` }),
  ConfigMapVolumeSource: named,
  SecretProjection: named,
  ConfigMapProjection: named,
  ClusterTrustBundleProjection: (i) => ({ signerName: 'example.com/signer', path: `v${i}` }),
  PodCertificateProjection: (i) => ({
    signerName: 'example.com/signer',
    keyType: 'ED25519',
    credentialBundlePath: `v${i}`,
  }),
  ISCSIVolumeSource: iscsi,
  ISCSIPersistentVolumeSource: iscsi,
  PersistentVolumeClaimTemplate: () => ({ spec: claimSpec }),
  PersistentVolumeClaim: (i) => ({ metadata: named(i), spec: claimSpec }),
  PersistentVolumeSpec: () => ({ accessModes: ['ReadWriteOnce'], csi: { driver: 'a', volumeHandle: 'h' } }),
  PodAffinityTerm: affinityTerm,
  WeightedPodAffinityTerm: () => ({ weight: 1, podAffinityTerm: affinityTerm() }),
  PreferredSchedulingTerm: (i) => ({ weight: 1, preference: { matchExpressions: [requirement(i)] } }),
  TopologySpreadConstraint: (i) => ({
    maxSkew: 1,
    topologyKey: `k${i}`,
    whenUnsatisfiable: 'ScheduleAnyway',
    labelSelector: {},
  }),
  Toleration: (i) => ({ key: `k${i}`, operator: 'Exists' }),
  HostAlias: (i) => ({ ip: address(i), hostnames: [`v${i}`] }),
  PodDNSConfigOption: named,
  PodResourceClaim: (i) => ({ name: `v${i}`, resourceClaimName: `v${i}` }),
  PodGroupTemplate: (i) => ({ name: `v${i}`, schedulingPolicy: { basic: {} } }),
  PodIP: (i) => ({ ip: address(i) }),
  ResourceStatus: (i) => ({ name: `claim:v${i}` }),
  ResourceHealth: (i) => ({ resourceID: `v${i}`, health: 'Healthy' }),
  PodExtendedResourceClaimStatus: () => ({ requestMappings: [] }),
  ContainerExtendedResourceRequest: (i) => ({ containerName: 'c', resourceName: `example.com/r${i}` }),

  Taint: (i) => ({ key: `k${i}`, effect: 'PreferNoSchedule' }),
  NodeAddress: (i) => ({ type: 'InternalIP', address: address(i) }),
  LimitRangeItem: (i) => ({ type: `example.com/v${i}` }),
  ScopedResourceSelectorRequirement: (i) => ({ scopeName: 'PriorityClass', operator: 'NotIn', values: [`v${i}`] }),
  ServicePort: (i) => ({ name: `p${i}`, port: port(i) }),
  LoadBalancerIngress: (i) => ({ ip: address(i) }),
  IngressLoadBalancerIngress: (i) => ({ ip: address(i) }),
  EndpointSubset: (i) => ({ addresses: [{ ip: address(i) }], ports: [{ port: port(i) }] }),
  EndpointAddress: (i) => ({ ip: address(i) }),
  EndpointPort: (i) => ({ name: `p${i}`, port: port(i) }),
  Endpoint: (i) => ({ addresses: [address(i)] }),
  IngressRule: (i) => ({ host: `v${i}.example.com`, http: { paths: [httpPath(0)] } }),
  HTTPIngressPath: httpPath,
  IngressTLS: (i) => ({ hosts: [`v${i}.example.com`], secretName: `v${i}` }),
  NetworkPolicyPort: (i) => ({ port: port(2 * i) }),
  NetworkPolicyPeer: (i) => ({ ipBlock: { cidr: `${address(i)}/32` } }),

  MetricSpec: (i) => ({ type: 'Pods', pods: metric(i) }),
  MetricTarget: () => metricTarget,
  PodsMetricSource: metric,
  ExternalMetricSource: metric,
  ObjectMetricSource: metric,
  HPAScalingPolicy: () => ({ type: 'Pods', value: 1, periodSeconds: 1 }),
  PodFailurePolicyRule: () => ({ action: 'Count', onExitCodes: { operator: 'In', values: [1] } }),
  PodFailurePolicyOnPodConditionsPattern: (i) => ({ type: `T${i}`, status: 'True' }),
  SuccessPolicyRule: () => ({ succeededCount: 1 }),

  PolicyRule: (i) => ({ verbs: ['get'], apiGroups: [''], resources: ['pods'], resourceNames: [`v${i}`] }),
  Subject: (i) => ({ kind: 'User', name: `v${i}` }),
  TokenRequest: (i) => ({ audience: `v${i}` }),
  TopologySelectorTerm: (i) => ({ matchLabelExpressions: [{ key: `k${i}`, values: ['v'] }] }),
  RuleWithOperations: matchRule,
  NamedRuleWithOperations: matchRule,
  MutatingWebhook: webhook,
  ValidatingWebhook: webhook,
  MatchCondition: (i) => ({ name: `v${i}`, expression: `${i} < 0` }),
  Variable: (i) => ({ name: `v${i}`, expression: i === 0 ? '0' : `variables.v${i - 1}` }),
  Validation: (i) => ({ expression: `${i} >= 0` }),
  AuditAnnotation: (i) => ({ key: `k${i}`, valueExpression: `'${i}'` }),
  Mutation: (i) => ({ patchType: 'JSONPatch', jsonPatch: { expression: `[JSONPatch{op: "remove", path: "/v${i}"}]` } }),
  PolicyRulesWithSubjects: (i) => ({
    subjects: [{ kind: 'User', user: named(i) }],
    nonResourceRules: [{ verbs: ['get'], nonResourceURLs: ['/v'] }],
  }),
  ResourcePolicyRule: (i) => ({ verbs: ['get'], apiGroups: [''], resources: [`v${i}`], clusterScope: true }),
  NonResourcePolicyRule: (i) => ({ verbs: ['get'], nonResourceURLs: [`/v${i}`] }),
  ParamRef: () => ({ selector: {}, parameterNotFoundAction: 'Allow' }),

  CustomResourceDefinitionVersion: (i) => ({
    name: `v${i + 1}`,
    served: true,
    storage: i === 0,
    schema: { openAPIV3Schema: { type: 'object' } },
  }),
  CustomResourceColumnDefinition: (i) => ({ name: `v${i}`, type: 'string', jsonPath: `.k${i}` }),
  WebhookConversion: () => ({ clientConfig: { url: 'https://127.0.0.1:1' } }),
  ValidationRule: (i) => ({ rule: `${i} >= 0` }),

  DeviceSelector: (i) => ({ cel: { expression: `${i} >= 0` } }),
  DeviceRequest: (i) => ({ name: `v${i}`, exactly: { deviceClassName: 'v' } }),
  DeviceToleration: (i) => ({ key: `k${i}`, operator: 'Exists', effect: 'NoSchedule' }),
  DeviceConstraint: () => ({ matchAttribute: 'example.com/v' }),
  DeviceClassConfiguration: () => ({ opaque }),
  DeviceClaimConfiguration: () => ({ opaque }),
  DeviceAllocationConfiguration: () => ({ source: 'FromClass', opaque }),
  DeviceRequestAllocationResult: (i) => ({ request: 'gpu', ...device(i) }),
  AllocatedDeviceStatus: device,
  DeviceAttribute: () => ({ string: 'v' }),
  CounterSet: () => ({ counters: { k0: { value: '1' } } }),
  DeviceTaint: (i) => ({ key: `k${i}`, effect: 'NoSchedule' }),
};

/**
 * Each entry pairs a pattern for the name of a list or map field with a function that builds a valid item for that
 * field. These entries take precedence over those in `structs`.
 */
export const items: readonly (readonly [field: RegExp, row: Row])[] = [
  [/^PodSpec\.initContainers$/u, container('i')],
  [/^PodSpec\.ephemeralContainers$/u, container('e')],
  [/^PodStatus\.containerStatuses$/u, containerStatus('c')],
  [/^PodStatus\.initContainerStatuses$/u, containerStatus('i')],
  [/^PodStatus\.ephemeralContainerStatuses$/u, containerStatus('e')],
  [/\.conditions$/u, (i) => ({ ...condition(i), message: '' })],
  [/\.finalizers$/u, (i) => `example.com/v${i}`],
  [/\.(?:mis)?matchLabelKeys$/iu, (i) => `k${i}`],
  [/\.accessModes$/u, () => 'ReadWriteOnce'],
  [/\.(?:externalIPs|nameservers)$|^Endpoint\.addresses$/u, address],
  [/\.(?:loadBalancerSourceRanges|except|ips)$/u, (i) => `${address(i)}/32`],
  [/\.nonResourceURLs$/u, (i) => `/v${i}`],
  [/^DeviceAttribute\.versions$/u, (i) => `${i}.0.0`],
  [/^Device(?:Constraint|\w+Configuration)\.requests$/u, (i) => (i === 0 ? 'gpu' : `v${i}`)],
  [/\.operations$/u, () => 'CREATE'],
  [/^NodeSelectorTerm\.matchFields$/u, (i) => ({ key: 'metadata.name', operator: 'NotIn', values: [`v${i}`] })],
  [/^ResourceQuotaSpec\.scopes$/u, () => 'NotTerminating'],
  [/\.allocatedResourceStatuses$/u, () => 'NodeResizePending'],
  [/\.volumeLifecycleModes$/u, () => 'Persistent'],
  [/^(?:Non)?ResourcePolicyRule\.verbs$/u, () => 'get'],
  [/^PolicyRulesWithSubjects\.subjects$/u, (i) => ({ kind: 'User', user: named(i) })],
  // The following patterns start with a dot because the structs of the add-ons' kinds have no type names.
  [/^\.mounts$/u, (i) => ({ type: 'volume', target: `/v${i}`, ...(i % 2 === 0 && { source: `v${i}` }) })],
  [/^\.files$/u, (i) => ({ kind: 'ConfigMap', name: 'v0', key: `k${i}`, target: `/file/v${i}` })],
  [/^\.(?:networks|recommenders)$/u, named],
  [/^\.extraHosts$/u, (i) => ({ ...named(i), address: address(i) })],
  [/^\.ports$/u, (i) => ({ target: port(i), ...(i % 2 === 0 && { published: port(i) }) })],
  [/^\.dependsOn$/u, (i) => ({ service: `v${i}`, condition: 'started', optional: true })],
  [/^\.containerPolicies$/u, (i) => ({ containerName: `c${i}` })],
  [/^\.containerRecommendations$/u, (i) => ({ containerName: `c${i}`, target: { cpu: '1' } })],
  [/^\.taints$/u, (i) => ({ key: `k${i}`, effect: 'NoSchedule' })],
  [/^\.feeds$/u, (i) => ({ apiVersion: 'v1', kind: 'ConfigMap', namespace: 'default', ...named(i) })],
  [/^\.subscribers$/u, () => ({ clusterAffinity: {} })],
  [/^\.matchExpressions$/u, requirement],
  [/^\.overrides$/u, (i) => ({ type: 'MergePatch', value: `{"data":{"k${i}":"v"}}` })],
  [/^JSONSchemaProps\.properties$/u, () => ({ type: 'string' })],
  [/\.(?:admission|conversion)ReviewVersions$|\.storedVersions$/u, (i) => `v${i + 1}`],
];

const noHostPath = { hostPath: null };
const otherMetric = (type: string) => ({ type, pods: null });

/**
 * Additional changes that a struct needs in order to stay valid once a certain field is set. Each row has a pattern of
 * that field, and a merge patch for the struct.
 */
export const besides: readonly (readonly [field: RegExp, others: Readonly<Record<string, unknown>>])[] = [
  [/^PersistentVolumeSpec\.(?:rbd|iscsi|cephfs|fc|flexVolume|csi)$/u, noHostPath],
  [/^FCVolumeSource\.targetWWNs$/u, { lun: 1 }],
  [/^Container\.restartPolicyRules$/u, { restartPolicy: 'Never' }],
  [/^Container\.(?:\w+Probe|lifecycle)$/u, { restartPolicy: 'Always' }],
  [/^ServiceSpec\.loadBalancerSourceRanges$/u, { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false }],
  [/^NetworkPolicyPeer\.\w+Selector$/u, { ipBlock: null }],
  [/^IPBlock\.except$/u, { cidr: '11.0.0.0/8' }],
  [/^MetricSpec\.object$/u, otherMetric('Object')],
  [/^MetricSpec\.external$/u, otherMetric('External')],
  [/^JobSpec\.selector$/u, { manualSelector: true }],
  [/^JobSpec\.successPolicy$/u, { completionMode: 'Indexed', completions: 1 }],
  [/^PodFailurePolicyRule\.onPodConditions$/u, { onExitCodes: null }],
  [/^PolicyRule\.nonResourceURLs$/u, { apiGroups: null, resources: null, resourceNames: null }],
  [/^DeviceRequest\.firstAvailable$/u, { exactly: null }],
  [/^LimitRangeItem\./u, { min: null, max: null }],
  [/^Service\.status$/u, { spec: { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false } }],
  [/^VolumeAttachmentSource\.inlineVolumeSpec$/u, { persistentVolumeName: null }],
  [/^CustomResourceConversion\.webhook$/u, { strategy: 'Webhook' }],
  [/^ResourceClaimStatus\.reservedFor$/u, { allocation: {} }],
  [/^ResourceSliceSpec\.nodeSelector$/u, { nodeName: null }],
  [/^ResourceSliceSpec\.sharedCounters$/u, { devices: null }],
  [/^\.retention$/u, { retention: { containerId: 'c', volumesId: 'v' } }],
];

/**
 * Pairs of collections that must grow together, because the items of one refer to the items of the other (its
 * companion). Each row is a pattern and a replacement that turn the path of the referring collection into the path of
 * its companion. If the resulting path ends in a struct, each item of the enclosing list gets that struct.
 */
export const companions: readonly (readonly [path: RegExp, companion: string])[] = [
  [/^(.*spec)\.\w+\[\]\.volumeMounts(?:\[\]\.bindMountOptions)?$/u, '$1.volumes'],
  [/^(.*spec)\.\w+\[\]\.volumeDevices$/u, '$1.volumes[].persistentVolumeClaim'],
  [/^(.*spec)\.\w+\[\]\.resources\.claims$/u, '$1.resourceClaims'],
  [/^(.*ontainers\[\]\.resources)\.requests$/u, '$1.limits'],
  [/^(.*?)spec\.(?:affinity|topologySpreadConstraints).*atchLabelKeys$/u, '$1metadata.labels'],
  [/^spec\.selector(?:\.matchLabels)?$/u, 'spec.template.metadata.labels'],
  [/^status\.containerStatuses$/u, 'spec.containers'],
  [/^status\.initContainerStatuses$/u, 'spec.initContainers'],
  [/^status\.resourceClaimStatuses$/u, 'spec.resourceClaims'],
  [/^status\.containerStatuses\[\]\.allocatedResourcesStatus.*/u, 'spec.containers[].resources.claims'],
  [/.*\.requestMappings$/u, 'spec.containers[].resources.requests'],
  [/^(.*devices)\.(?:constraints|config)\[\]\.requests$/u, '$1.requests'],
  [/^status\.devices.*/u, 'status.allocation.devices.results'],
];
