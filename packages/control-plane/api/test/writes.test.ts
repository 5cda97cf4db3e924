/** Writes that `make differential` found to differ. The expected values are the answers of kube-apiserver 1.34. */
import { createManualClock, seededRandomness } from '@flotilla/base';
import t from 'tap';
import {
  ApiError,
  type CustomResourceDefinition,
  type Kind,
  type KubeObject,
  builtinKinds,
  configMaps,
  customKinds,
  definitionSource,
  decideDeletion,
  isConflict,
  objectWrite,
  secrets,
} from '@flotilla/api';

const patchTypes = {
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  apply: 'application/apply-patch+yaml',
} as const;

interface Write {
  readonly verb: 'create' | keyof typeof patchTypes;
  readonly subresource?: string;
  readonly body: object;
}

function write(kind: Kind, stored: KubeObject | undefined, { verb, subresource = '', body }: Write): KubeObject {
  const isCreate = verb === 'create';
  const request = {
    operation: isCreate ? 'create' : 'patch',
    target: { kind, namespace: kind.namespaced ? 'default' : '', name: isCreate ? '' : (stored?.metadata.name ?? '') },
    subresource,
    body: JSON.stringify(body),
    contentType: isCreate ? '' : patchTypes[verb],
    fieldManager: verb,
    force: false,
    fieldValidation: 'Strict',
    warn: () => undefined,
  } as const;
  const rules = objectWrite(request, { clock: createManualClock(), randomness: seededRandomness(1) });
  const { object } = rules.settle(stored, rules.propose(stored));
  return { ...object, metadata: { ...object.metadata, resourceVersion: '1' } };
}

function objectOf(type: string, rest: object) {
  const [apiVersion = '', kind = ''] = type.split(' ');
  return { apiVersion, kind, metadata: { name: 'a' }, ...rest };
}

const definition = objectOf('apiextensions.k8s.io/v1 CustomResourceDefinition', {
  metadata: { name: 'widgets.a.example' },
  spec: {
    group: 'a.example',
    scope: 'Cluster',
    names: { plural: 'widgets', kind: 'Widget' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
      },
    ],
  },
});

function kindOf(object: ReturnType<typeof objectOf>): Kind {
  const builtin = builtinKinds.byType(object);
  if (builtin) return builtin;
  const stored = created(definition) as CustomResourceDefinition;
  const accepted = { ...stored, status: { ...stored.status, acceptedNames: stored.spec.names } } as typeof stored;
  return customKinds(definitionSource(accepted, () => accepted))[0] as Kind;
}

const created = (body: ReturnType<typeof objectOf>): KubeObject =>
  write(kindOf(body), undefined, { verb: 'create', body });

const labels = { a: 'b' };
const containers = [{ name: 'c', image: 'i', resources: { requests: { cpu: '1' } } }];
const template = { metadata: { labels }, spec: { containers } };
const owner = { apiVersion: 'v1', kind: 'Pod', name: 'o', uid: 'u' };
const pod = objectOf('v1 Pod', { spec: { containers } });
const controller = objectOf('v1 ReplicationController', { spec: { template } });
const widget = objectOf('a.example/v1 Widget', {});
const apiService = objectOf('apiregistration.k8s.io/v1 APIService', {
  metadata: { name: 'v1.a.example' },
  spec: { group: 'a.example', version: 'v1', groupPriorityMinimum: 1, versionPriority: 1 },
});
const affinity = (key: string) => ({
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key, operator: 'Exists' }] }] } },
});
const volume = objectOf('v1 PersistentVolume', {
  spec: {
    capacity: { storage: '1' },
    accessModes: ['ReadWriteOnce'],
    local: { path: '/a' },
    ...affinity('beta.kubernetes.io/os'),
  },
});
const statusPatch = (body: object): Write => ({ verb: 'merge', subresource: 'status', body });
const health = (allocated: object): Write =>
  statusPatch({ status: { containerStatuses: [{ name: 'c', allocatedResourcesStatus: [allocated] }] } });

/** The outcome is a pattern for the rejection, or a path of the written object with its value. */
type Row = readonly [string, ReturnType<typeof objectOf>, Write, RegExp | readonly [path: string, value: unknown]];

const daemonSet = objectOf('apps/v1 DaemonSet', { spec: { selector: { matchLabels: labels }, template } });
const metadataPatch = (metadata: object): Write => ({ verb: 'strategic', body: { metadata } });
const memory = (amount: string) => ({
  spec: { containers: [{ name: 'c', image: 'i', resources: { requests: { memory: amount } } }] },
});

const claim = (metadata: object) => ({
  metadata,
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1' } } },
});

const rows: readonly Row[] = [
  [
    'a status write does not take the name label of a namespace from its owner',
    objectOf('v1 Namespace', {}),
    statusPatch({ metadata: { labels: null } }),
    ['metadata.managedFields.0.manager', 'create'],
  ],
  [
    'the template of an ephemeral claim has no list, not even an empty one',
    objectOf('v1 PodTemplate', { template }),
    {
      verb: 'merge',
      body: {
        template: { spec: { volumes: [{ name: 'v', ephemeral: { volumeClaimTemplate: claim({ finalizers: [] }) } }] } },
      },
    },
    /finalizers: Forbidden/u,
  ],
  [
    'an empty list of managers does not change the claims of a StatefulSet',
    objectOf('apps/v1 StatefulSet', {
      spec: { selector: { matchLabels: labels }, template, volumeClaimTemplates: [claim({ name: 'v' })] },
    }),
    { verb: 'merge', body: { spec: { volumeClaimTemplates: [claim({ name: 'v', managedFields: [] })] } } },
    ['metadata.generation', 1],
  ],
  ['a uid in a patch is immutable', pod, metadataPatch({ uid: 'other' }), /metadata.uid: .* field is immutable/u],
  ['some kinds check a new generateName', pod, metadataPatch({ generateName: '!' }), /generateName: Invalid/u],
  ['and others do not', daemonSet, metadataPatch({ generateName: '!' }), ['metadata.generateName', '!']],
  [
    'a template generation is a number',
    daemonSet,
    metadataPatch({ annotations: { 'deprecated.daemonset.template.generation': 'x' } }),
    /invalid syntax/u,
  ],
  [
    'a quantity in another notation is no change',
    objectOf('v1 Pod', memory('1Ki')),
    { verb: 'strategic', body: memory('1024') },
    ['metadata.generation', 1],
  ],
  [
    'a new finalizer takes the place of a repeated one',
    objectOf('v1 Secret', { metadata: { name: 'a', finalizers: ['a/a', 'a/a', 'a/b'] } }),
    metadataPatch({ finalizers: ['a/z'] }),
    ['metadata.finalizers', ['a/a', 'a/z', 'a/b']],
  ],
  [
    'a pod with pod-level resources is not resized',
    objectOf('v1 Pod', { spec: { containers, resources: { requests: { cpu: '2' } } } }),
    { verb: 'merge', subresource: 'resize', body: {} },
    /pods with pod-level resources cannot be resized/u,
  ],
  [
    'the writer of a part of a pod owns what it has sent',
    pod,
    { verb: 'merge', subresource: 'ephemeralcontainers', body: { spec: { hostname: 'h' } } },
    ['metadata.managedFields.1.fieldsV1', { 'f:spec': { 'f:hostname': {} } }],
  ],
  [
    'a resize does not set a grace period',
    pod,
    { verb: 'merge', subresource: 'resize', body: { metadata: { deletionGracePeriodSeconds: 1 } } },
    /field is immutable/u,
  ],
  [
    'a wrong deadline is reported before other changes',
    pod,
    { verb: 'merge', body: { spec: { activeDeadlineSeconds: -1, hostname: 'h' } } },
    /^(?!.*may not change).*must be between 0 and/u,
  ],
  [
    'a lifecycle goes with its stop signal',
    pod,
    { verb: 'strategic', body: { spec: { containers: [{ name: 'c', lifecycle: { stopSignal: 'SIGHUP' } }] } } },
    ['spec.containers.0.lifecycle', undefined],
  ],
  [
    'a variable is checked though a later one hides it',
    objectOf('admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy', {
      spec: {
        matchConstraints: {
          resourceRules: [{ apiGroups: [''], apiVersions: ['v1'], resources: ['a'], operations: ['*'] }],
        },
        validations: [{ expression: 'true' }],
      },
    }),
    { verb: 'merge', body: { spec: { variables: ['x', '1'].map((expression) => ({ name: 'v', expression })) } } },
    /undeclared reference/u,
  ],
  [
    'bytes may be a list of numbers',
    objectOf('v1 Secret', {}),
    { verb: 'merge', body: { data: { a: [97] } } },
    ['data.a', 'YQ=='],
  ],
  [
    'a Service may lose a port together with its type',
    objectOf('v1 Service', {
      spec: { type: 'NodePort', ports: [1, 2].map((port) => ({ name: `p${port}`, port, nodePort: 30_000 + port })) },
    }),
    { verb: 'strategic', body: { spec: { type: 'ClusterIP', ports: [{ port: 2, $patch: 'delete' }] } } },
    ['spec.ports.0.nodePort', undefined],
  ],
  ['health is reported for requested resources', pod, health({ name: 'a.b/gpu' }), /container's resource requests/u],
  ['health is reported for own claims', pod, health({ name: 'claim:a' }), /container's resource claims/u],
  ['health has three values', pod, health({ name: 'cpu', resources: [{ resourceID: 'a' }] }), /health: Unsupported/u],
  [
    'a status write does not begin a deletion',
    controller,
    statusPatch({ metadata: { deletionTimestamp: '2021-01-01T00:00:00Z' } }),
    /deletionTimestamp: .* field is immutable/u,
  ],
  ['a new status has its required fields', controller, { verb: 'merge', body: {} }, ['status', { replicas: 0 }]],
  [
    'a status write gets the default labels',
    controller,
    statusPatch({ metadata: { labels: null } }),
    ['metadata.labels', labels],
  ],
  [
    'the status of an APIService has no say in finalizers',
    apiService,
    statusPatch({ metadata: { finalizers: ['a.b/c'] } }),
    ['metadata.finalizers', undefined],
  ],
  [
    'an applied empty resourceVersion is a missing one',
    apiService,
    { verb: 'apply', body: { ...apiService, metadata: { ...apiService.metadata, resourceVersion: '' } } },
    /must be specified for an update/u,
  ],
  [
    'a malformed cluster IP is not reported as a change',
    objectOf('v1 Service', { spec: { clusterIP: '10.0.0.1', ports: [{ port: 1 }] } }),
    { verb: 'merge', body: { spec: { clusterIP: 'x' } } },
    /^(?!.*may not change).*must be a valid IP address/u,
  ],
  [
    'a volume may move from a beta label to its successor',
    volume,
    { verb: 'merge', body: { spec: affinity('kubernetes.io/os') } },
    ['spec.nodeAffinity', affinity('kubernetes.io/os').nodeAffinity],
  ],
  ['but to no other label', volume, { verb: 'merge', body: { spec: affinity('kubernetes.io/arch') } }, /immutable/u],
  [
    'a strategic patch replaces the selector of a budget literally',
    objectOf('policy/v1 PodDisruptionBudget', { spec: { selector: { matchLabels: labels } } }),
    { verb: 'strategic', body: { spec: { selector: { matchLabels: { a: null } } } } },
    ['spec.selector.matchLabels', { a: '' }],
  ],
  [
    'a patch that repeats an owner takes it over',
    objectOf('v1 ConfigMap', { metadata: { name: 'a', ownerReferences: [owner] } }),
    { verb: 'merge', body: { metadata: { ownerReferences: [owner, owner] } } },
    ['metadata.managedFields.1.manager', 'merge'],
  ],
  [
    'a repeated owner is stored once',
    objectOf('v1 ConfigMap', { metadata: { name: 'a', ownerReferences: [owner, owner] } }),
    { verb: 'merge', body: {} },
    ['metadata.ownerReferences', [owner]],
  ],
  [
    'an empty list is no schema of items',
    definition,
    {
      verb: 'merge',
      body: {
        spec: {
          versions: [
            { name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object', items: [] } } },
          ],
        },
      },
    },
    ['spec.versions.0.schema.openAPIV3Schema.items', undefined],
  ],
  ['a merge patch drops nulls within lists', widget, { verb: 'merge', body: { spec: [{ a: null }] } }, ['spec', [{}]]],
  [
    'the applied metadata of a custom resource is decoded',
    widget,
    { verb: 'apply', body: { ...widget, metadata: { name: 'a', ownerReferences: [{}] } } },
    /ownerReferences.apiVersion: Invalid value: ""/u,
  ],
  [
    'an apply names no managers, not even none',
    widget,
    { verb: 'apply', body: { ...widget, metadata: { name: 'a', managedFields: [] } } },
    /managedFields must be nil/u,
  ],
];

for (const [title, object, change, outcome] of rows) {
  t.test(title, async (t) => {
    const written = (): unknown => write(kindOf(object), created(object), change);
    if (outcome instanceof RegExp) {
      t.type(t.throws(written, outcome), ApiError);
      return;
    }
    const [path, value] = outcome;
    t.same(
      path.split('.').reduce((inner, step) => (inner as Record<string, unknown>)[step], written()),
      value,
    );
  });
}

t.test('a patch for a replaced object counts as a conflict', async (t) => {
  t.ok(
    isConflict(
      t.throws(() => write(kindOf(pod), created(pod), statusPatch({ metadata: { uid: 'other' } })), /immutable/u),
    ),
  );
});

t.test('a collision count of 0 is not dropped', async (t) => {
  const counted = (stored: KubeObject, collisionCount: number | null): KubeObject =>
    write(kindOf(daemonSet), stored, statusPatch({ status: { collisionCount } }));
  t.throws(() => counted(counted(created(daemonSet), 0), null), /cannot be decremented/u);
});

t.test('the name of a certificate request is a path segment', async (t) => {
  const request = objectOf('certificates.k8s.io/v1 CertificateSigningRequest', { metadata: { name: 'a/b' } });
  t.throws(() => created(request), /metadata.name: .* may not contain '\/'/u);
});

t.test('a pod that is deleted at once is returned as marked', async (t) => {
  t.match(decideDeletion(kindOf(pod).resource, created(pod), {}, 0), {
    type: 'delete',
    object: { metadata: { deletionTimestamp: '1970-01-01T00:00:00Z', deletionGracePeriodSeconds: 0, generation: 2 } },
  });
});

t.test('an apply must give bytes as a string', async (t) => {
  const body = objectOf('v1 Secret', { data: { a: [] } });
  t.throws(() => write(secrets, created(objectOf('v1 Secret', {})), { verb: 'apply', body }), /expected string/u);
});

t.test('many invalid labels are rejected before anything else is done with them', async (t) => {
  const many = Object.fromEntries(Array.from({ length: 1001 }, (_, index) => [`k${index}`, index === 0 ? '!' : '']));
  const body = objectOf('v1 Pod', { metadata: { name: 'a', labels: many } });
  t.throws(() => created(body), /^(?!.*containers).*metadata.labels: Invalid value: "!"/u);
  const template = { metadata: { labels: many } };
  const workload = objectOf('apps/v1 Deployment', { spec: { template } });
  t.throws(() => created(workload), /^(?!.*selector).*spec.template.labels: Invalid value: "!"/u);
  const stored = created(objectOf('v1 ConfigMap', {}));
  const patch = { metadata: { labels: many }, $patch: 'unknown' };
  t.throws(() => write(configMaps, stored, { verb: 'strategic', body: patch }), /metadata.labels: Invalid value/u);
});

t.test('a certificate request may be signed with RSA-PSS', async (t) => {
  const request = Buffer.from(`-----BEGIN CERTIFICATE REQUEST-----
MIIBfzCBtQIBADAMMQowCAYDVQQDDAFhMIGfMA0GCSqGSIb3DQEBAQUAA4GNADCB
iQKBgQC/+VKP3Kp8XHCaHiKwWmQCCKHMWUgpjO7qpE2rCR3+6WYedPkiFLuXRwmD
qSLRPgYDM9sQIkyNPp3OS4/PJG81PArZRHDqVir/Yp6WRZlEcV/EERrFqRgsQTlr
qAXbxj7fwh8nX88b0AoqOP2Ik7lU1xvUM3e2KuTPCbaVqGjhxQIDAQABoAAwQQYJ
KoZIhvcNAQEKMDSgDzANBglghkgBZQMEAgEFAKEcMBoGCSqGSIb3DQEBCDANBglg
hkgBZQMEAgEFAKIDAgEgA4GBALGiZqRItUkeraWWHkT/d+ZKGU16z/AA8n0K3mRz
UnmvF6+bdbILZ1QOTCQDlRWDU7jfbUdp62xfgUcyBjcfQ9ERDVj4k08CTwHW2wW4
mpAeapo/LE/OTqyThdaQPkybzbbH3G2nht7QRPoZoMUvzoTFih2OpnRa6W628d6X
nnvS
-----END CERTIFICATE REQUEST-----`).toString('base64');
  const spec = { signerName: 'a.example/b', usages: ['client auth'], request };
  t.ok(created(objectOf('certificates.k8s.io/v1 CertificateSigningRequest', { spec })));
});

t.test('an apply works where a manager owns a part of an atomic field, as in objects from old clusters', async (t) => {
  const fieldsV1 = { 'f:spec': { 'f:selector': { 'f:app': {} } } };
  const entry = { manager: 'apply', operation: 'Apply', apiVersion: 'v1', fieldsType: 'FieldsV1', fieldsV1 };
  const body = objectOf('v1 Service', { spec: { clusterIP: 'None', selector: { app: 'a' } } });
  const managedFields = [entry, { ...entry, manager: 'other' }];
  const object = created(body);
  const stored = { ...object, metadata: { ...object.metadata, managedFields } } as KubeObject;
  t.has(write(kindOf(body), stored, { verb: 'apply', body: objectOf('v1 Service', {}) }), body);
});
