/** One small valid object of each stored kind. The fuzzer builds its hostile requests by mutating these objects. */

type Json = Readonly<Record<string, unknown>>;

const labels = { app: 'x' };
const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'none' }] } };
const selector = { matchLabels: labels };
const job = { template: { spec: { containers: [{ name: 'c', image: 'none' }], restartPolicy: 'Never' } } };
const autoscaler = {
  spec: { scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'x' }, maxReplicas: 5 },
};
const matched = { operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods'] };
const webhook = {
  name: 'check.example.com',
  clientConfig: { service: { namespace: 'default', name: 'check' } },
  rules: [matched],
  sideEffects: 'None',
  // Ignore failures of this webhook, because no server is listening for it.
  failurePolicy: 'Ignore',
  admissionReviewVersions: ['v1'],
};
const devices = { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu.example.com' } }] };
/** A certificate signing request with an Ed25519 key, for CN=jane. */
const signingRequest =
  'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHT01FSUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWFtRnVaVEFxTUFVR0F5dGxjQU1oQVBzMlhhZmVjM3FWN0RldQpDSUwyWWJUZjRaNEV3bnMvWFlheWgzelVpV1lnb0FBd0JRWURLMlZ3QTBFQWdHeUpnQmZxRHA0SGZwV0ozWjliCmVsTzZpRUVVbUdkMFRqc0NFWDJVSnBwZlRNRjNRUHhUbmFmVnd2VnQ1clpaQ3cvcXdNK0IvdWVLUzdPTnRTbWUKRGc9PQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K';
/** The same for CN=x, without the PEM armor. */
const stubRequest =
  'MIGLMD8CAQAwDDEKMAgGA1UEAwwBeDAqMAUGAytlcAMhAGbcbobdtpnZt8Vrw0tOsANBEWazumRlk4uVVV4SC9xQoAAwBQYDK2VwA0EAjRX2JZMf5TBhu5a8pw/j4UEMAh+p4vZ5Clc9NkJXUn/InJYDZ0jV6vXbc1aVwqcFjztPdK+JTrJRSZ2hV9yyDw==';
/** A self-signed CA certificate. */
const trustBundle =
  '-----BEGIN CERTIFICATE-----\nMIHsMIGfoAMCAQICFC6SLfWuaHBXxMcLDQsqMtrSui1PMAUGAytlcDAMMQowCAYD\nVQQDDAFhMB4XDTI3MDEwODEzMjAyM1oXDTM3MDEwNTEzMjAyM1owDDEKMAgGA1UE\nAwwBYTAqMAUGAytlcAMhAGbcbobdtpnZt8Vrw0tOsANBEWazumRlk4uVVV4SC9xQ\noxMwETAPBgNVHRMBAf8EBTADAQH/MAUGAytlcANBAGIcmDrSUNVfhn5W0Nce4kOT\nMDMnihhFOnBICo6c7XhBTxtqlLFhFXHv7xLrrFREltuf/XQNpO8pG9F+W035agA=\n-----END CERTIFICATE-----\n';
const schedulingPolicy = { gang: { minCount: 2 } };

/** Objects that the API server accepts, by `apiVersion kind`, without name and namespace. */
export const acceptedObjects: Readonly<Record<string, Json>> = {
  'v1 ConfigMap': { data: { a: 'b' } },
  'v1 Endpoints': { subsets: [{ addresses: [{ ip: '10.0.0.1' }], ports: [{ port: 80 }] }] },
  'v1 Event': { involvedObject: { kind: 'Pod', namespace: 'default', name: 'x' }, reason: 'Tried', type: 'Normal' },
  'events.k8s.io/v1 Event': {
    eventTime: '2026-01-01T00:00:00.000000Z',
    regarding: { kind: 'Pod', namespace: 'default', name: 'x' },
    reportingController: 'example.com/test',
    reportingInstance: 'test',
    action: 'Try',
    reason: 'Tried',
    type: 'Normal',
  },
  'v1 LimitRange': { spec: { limits: [{ type: 'Container', max: { cpu: '1' }, min: { cpu: '100m' } }] } },
  'v1 Namespace': {},
  'v1 Node': { spec: { podCIDR: '10.1.0.0/24', podCIDRs: ['10.1.0.0/24'] } },
  'v1 PersistentVolumeClaim': {
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  },
  'v1 PersistentVolume': {
    spec: { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path: '/data' } },
  },
  'v1 Pod': template,
  'v1 PodTemplate': { template },
  'v1 ReplicationController': { spec: { template } },
  'v1 ResourceQuota': { spec: { hard: { pods: '10' } } },
  'v1 Secret': { data: { a: 'aGk=' } },
  'v1 ServiceAccount': {},
  'v1 Service': { spec: { selector: labels, ports: [{ port: 80 }] } },
  'apps/v1 ControllerRevision': { revision: 1, data: { a: 1 } },
  'apps/v1 DaemonSet': { spec: { selector, template } },
  'apps/v1 Deployment': { spec: { selector, template } },
  'apps/v1 ReplicaSet': { spec: { selector, template } },
  'apps/v1 StatefulSet': { spec: { selector, template, serviceName: 'x' } },
  'autoscaling/v2 HorizontalPodAutoscaler': autoscaler,
  'autoscaling/v1 HorizontalPodAutoscaler': autoscaler,
  'batch/v1 CronJob': { spec: { schedule: '*/5 * * * *', jobTemplate: { spec: job } } },
  'batch/v1 Job': { spec: job },
  'coordination.k8s.io/v1 Lease': { spec: { holderIdentity: 'x', leaseDurationSeconds: 15 } },
  'discovery.k8s.io/v1 EndpointSlice': {
    addressType: 'IPv4',
    endpoints: [{ addresses: ['10.0.0.1'] }],
    ports: [{ port: 80 }],
  },
  'networking.k8s.io/v1 Ingress': {
    spec: { defaultBackend: { service: { name: 'web', port: { number: 80 } } } },
  },
  'networking.k8s.io/v1 IngressClass': { spec: { controller: 'example.org/x' } },
  'networking.k8s.io/v1 IPAddress': { spec: { parentRef: { resource: 'services', name: 'x' } } },
  'networking.k8s.io/v1 NetworkPolicy': {
    spec: { podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.0.0.0/8', except: ['10.1.0.0/16'] } }] }] },
  },
  'networking.k8s.io/v1 ServiceCIDR': { spec: { cidrs: ['10.96.0.0/12'] } },
  'node.k8s.io/v1 RuntimeClass': { handler: 'runc' },
  'policy/v1 PodDisruptionBudget': { spec: { selector, minAvailable: '50%' } },
  'rbac.authorization.k8s.io/v1 ClusterRoleBinding': { roleRef: { kind: 'ClusterRole', name: 'x' } },
  'rbac.authorization.k8s.io/v1 ClusterRole': { rules: [{ verbs: ['get'], apiGroups: [''], resources: ['pods'] }] },
  'rbac.authorization.k8s.io/v1 RoleBinding': { roleRef: { kind: 'Role', name: 'x' } },
  'rbac.authorization.k8s.io/v1 Role': { rules: [{ verbs: ['get'], apiGroups: [''], resources: ['pods'] }] },
  'scheduling.k8s.io/v1 PriorityClass': { value: 1000 },
  'storage.k8s.io/v1 CSIDriver': { spec: {} },
  'storage.k8s.io/v1 CSINode': { spec: { drivers: [{ name: 'd', nodeID: 'n', topologyKeys: [] }] } },
  'storage.k8s.io/v1 CSIStorageCapacity': { storageClassName: 'x' },
  'storage.k8s.io/v1 StorageClass': { provisioner: 'example.org/disk' },
  'storage.k8s.io/v1 VolumeAttachment': {
    spec: { attacher: 'a', nodeName: 'n', source: { persistentVolumeName: 'v' } },
  },
  'storage.k8s.io/v1 VolumeAttributesClass': { driverName: 'x', parameters: { a: 'b' } },
  'admissionregistration.k8s.io/v1 MutatingAdmissionPolicy': {
    spec: {
      matchConstraints: { resourceRules: [matched] },
      mutations: [{ patchType: 'JSONPatch', jsonPatch: { expression: '[JSONPatch{op: "remove", path: "/spec"}]' } }],
      reinvocationPolicy: 'Never',
    },
  },
  'admissionregistration.k8s.io/v1 MutatingAdmissionPolicyBinding': { spec: { policyName: 'p' } },
  'admissionregistration.k8s.io/v1 MutatingWebhookConfiguration': { webhooks: [webhook] },
  'admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy': {
    spec: { matchConstraints: { resourceRules: [matched] }, validations: [{ expression: 'true' }] },
  },
  'admissionregistration.k8s.io/v1 ValidatingAdmissionPolicyBinding': {
    spec: { policyName: 'p', validationActions: ['Deny'] },
  },
  'admissionregistration.k8s.io/v1 ValidatingWebhookConfiguration': { webhooks: [webhook] },
  'certificates.k8s.io/v1 CertificateSigningRequest': {
    spec: { request: signingRequest, signerName: 'example.com/x', usages: ['client auth'] },
  },
  'flowcontrol.apiserver.k8s.io/v1 FlowSchema': {
    spec: { priorityLevelConfiguration: { name: 'l' }, rules: [] },
  },
  'flowcontrol.apiserver.k8s.io/v1 PriorityLevelConfiguration': {
    spec: { type: 'Limited', limited: { limitResponse: { type: 'Queue', queuing: {} } } },
  },
  'certificates.k8s.io/v1 ClusterTrustBundle': { spec: { trustBundle } },
  'certificates.k8s.io/v1 PodCertificateRequest': {
    spec: {
      signerName: 'example.com/signer',
      podName: 'x',
      podUID: 'p',
      serviceAccountName: 'default',
      serviceAccountUID: 's',
      nodeName: 'n',
      nodeUID: 'n',
      stubPKCS10Request: stubRequest,
    },
  },
  'scheduling.k8s.io/v1beta1 PodGroup': { spec: { schedulingPolicy } },
  'scheduling.k8s.io/v1beta1 Workload': { spec: { podGroupTemplates: [{ name: 'v0', schedulingPolicy }] } },
  'storagemigration.k8s.io/v1 StorageVersionMigration': { spec: { resource: { group: '', resource: 'podtemplates' } } },
  'resource.k8s.io/v1 DeviceTaintRule': { spec: { taint: { key: 'broken', effect: 'NoSchedule' } } },
  'resource.k8s.io/v1 DeviceClass': { spec: { selectors: [{ cel: { expression: 'true' } }] } },
  'resource.k8s.io/v1 ResourceClaim': { spec: { devices } },
  'resource.k8s.io/v1 ResourceClaimTemplate': { spec: { spec: { devices } } },
  'resource.k8s.io/v1 ResourceSlice': {
    spec: {
      driver: 'gpu.example.com',
      pool: { name: 'n', generation: 1, resourceSliceCount: 1 },
      nodeName: 'n',
      devices: [{ name: 'gpu-0', attributes: { model: { string: 'a' } }, capacity: { memory: { value: '8Gi' } } }],
    },
  },
};
