/**
 * Regression tests for writes where `make differential` found that Flotilla differed from Kubernetes. The expected
 * values are the responses of kube-apiserver 1.34.
 */
import t from 'tap';
import { ApiError, type Kind, type KubeObject, configMaps, decideDeletion, isConflict, secrets } from '@flotilla/api';
import { type Write, created, definition, kindOf, objectOf, widgetKinds, write } from '../support/writes.ts';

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

/**
 * A test case: its title, the object to create, the write to apply, and the expected outcome. The outcome is either a
 * pattern for the error, or a path in the written object with its expected value.
 */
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
    'a status patch that clears the labels of a Namespace does not take the name label from its field manager',
    objectOf('v1 Namespace', {}),
    statusPatch({ metadata: { labels: null } }),
    ['metadata.managedFields.0.manager', 'create'],
  ],
  [
    'the claim template of an ephemeral volume may not have finalizers, even as an empty list',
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
    'an empty managedFields list in a volume claim template does not count as a change of a StatefulSet',
    objectOf('apps/v1 StatefulSet', {
      spec: { selector: { matchLabels: labels }, template, volumeClaimTemplates: [claim({ name: 'v' })] },
    }),
    { verb: 'merge', body: { spec: { volumeClaimTemplates: [claim({ name: 'v', managedFields: [] })] } } },
    ['metadata.generation', 1],
  ],
  [
    'a patch that changes metadata.uid is rejected because the field is immutable',
    pod,
    metadataPatch({ uid: 'other' }),
    /metadata.uid: .* field is immutable/u,
  ],
  [
    'a patch of a pod is rejected if it sets an invalid generateName',
    pod,
    metadataPatch({ generateName: '!' }),
    /generateName: Invalid/u,
  ],
  [
    'a patch of a DaemonSet may set an invalid generateName',
    daemonSet,
    metadataPatch({ generateName: '!' }),
    ['metadata.generateName', '!'],
  ],
  [
    'the template generation annotation of a DaemonSet must be a number',
    daemonSet,
    metadataPatch({ annotations: { 'deprecated.daemonset.template.generation': 'x' } }),
    /invalid syntax/u,
  ],
  [
    'a patch that only changes the notation of a quantity does not increment the generation of a pod',
    objectOf('v1 Pod', memory('1Ki')),
    { verb: 'strategic', body: memory('1024') },
    ['metadata.generation', 1],
  ],
  [
    'a finalizer added by a strategic merge patch takes the position of a duplicate finalizer',
    objectOf('v1 Secret', { metadata: { name: 'a', finalizers: ['a/a', 'a/a', 'a/b'] } }),
    metadataPatch({ finalizers: ['a/z'] }),
    ['metadata.finalizers', ['a/a', 'a/z', 'a/b']],
  ],
  [
    'a patch of the ephemeralcontainers subresource makes the writer the field manager of any field that it sends',
    pod,
    { verb: 'merge', subresource: 'ephemeralcontainers', body: { spec: { hostname: 'h' } } },
    ['metadata.managedFields.1.fieldsV1', { 'f:spec': { 'f:hostname': {} } }],
  ],
  [
    'a patch of the resize subresource may not set deletionGracePeriodSeconds',
    pod,
    { verb: 'merge', subresource: 'resize', body: { metadata: { deletionGracePeriodSeconds: 1 } } },
    /field is immutable/u,
  ],
  [
    'a pod update with an invalid activeDeadlineSeconds reports only that error',
    pod,
    { verb: 'merge', body: { spec: { activeDeadlineSeconds: -1, hostname: 'h' } } },
    /^(?!.*may not change).*must be between 0 and/u,
  ],
  [
    'a container lifecycle that has only a stopSignal is dropped entirely',
    pod,
    { verb: 'strategic', body: { spec: { containers: [{ name: 'c', lifecycle: { stopSignal: 'SIGHUP' } }] } } },
    ['spec.containers.0.lifecycle', undefined],
  ],
  [
    'a variable of a ValidatingAdmissionPolicy is validated even if a later variable has the same name',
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
    'a merge patch may give Secret data as a list of byte values',
    objectOf('v1 Secret', {}),
    { verb: 'merge', body: { data: { a: [97] } } },
    ['data.a', 'YQ=='],
  ],
  [
    'a patch that changes a NodePort Service to ClusterIP and deletes a port clears the remaining node port',
    objectOf('v1 Service', {
      spec: { type: 'NodePort', ports: [1, 2].map((port) => ({ name: `p${port}`, port, nodePort: 30_000 + port })) },
    }),
    { verb: 'strategic', body: { spec: { type: 'ClusterIP', ports: [{ port: 2, $patch: 'delete' }] } } },
    ['spec.ports.0.nodePort', undefined],
  ],
  [
    'a pod status may report device health only for resources that the container requests',
    pod,
    health({ name: 'a.b/gpu' }),
    /container's resource requests/u,
  ],
  [
    'a pod status may report device health only for claims that the container uses',
    pod,
    health({ name: 'claim:a' }),
    /container's resource claims/u,
  ],
  [
    'a pod status is rejected if a device health is not Healthy, Unhealthy or Unknown',
    pod,
    health({ name: 'cpu', resources: [{ resourceID: 'a' }] }),
    /health: Unsupported/u,
  ],
  [
    'a status patch may not set deletionTimestamp',
    controller,
    statusPatch({ metadata: { deletionTimestamp: '2021-01-01T00:00:00Z' } }),
    /deletionTimestamp: .* field is immutable/u,
  ],
  [
    'the initial status of a ReplicationController has its required replicas field',
    controller,
    { verb: 'merge', body: {} },
    ['status', { replicas: 0 }],
  ],
  [
    'a status patch that clears the labels of a ReplicationController restores them from the pod template',
    controller,
    statusPatch({ metadata: { labels: null } }),
    ['metadata.labels', labels],
  ],
  [
    'a status patch of an APIService cannot change its finalizers',
    apiService,
    statusPatch({ metadata: { finalizers: ['a.b/c'] } }),
    ['metadata.finalizers', undefined],
  ],
  [
    'server-side apply treats an empty resourceVersion as missing, which an APIService does not allow',
    apiService,
    { verb: 'apply', body: { ...apiService, metadata: { ...apiService.metadata, resourceVersion: '' } } },
    /must be specified for an update/u,
  ],
  [
    'a Service update with a malformed cluster IP is reported as invalid, not as a change of an immutable field',
    objectOf('v1 Service', { spec: { clusterIP: '10.0.0.1', ports: [{ port: 1 }] } }),
    { verb: 'merge', body: { spec: { clusterIP: 'x' } } },
    /^(?!.*may not change).*must be a valid IP address/u,
  ],
  [
    'the node affinity of a PersistentVolume may change from a beta label to its GA equivalent',
    volume,
    { verb: 'merge', body: { spec: affinity('kubernetes.io/os') } },
    ['spec.nodeAffinity', affinity('kubernetes.io/os').nodeAffinity],
  ],
  [
    'the node affinity of a PersistentVolume may not change from a beta label to an unrelated label',
    volume,
    { verb: 'merge', body: { spec: affinity('kubernetes.io/arch') } },
    /immutable/u,
  ],
  [
    'a strategic merge patch replaces the selector of a PodDisruptionBudget verbatim, so a null label becomes empty',
    objectOf('policy/v1 PodDisruptionBudget', { spec: { selector: { matchLabels: labels } } }),
    { verb: 'strategic', body: { spec: { selector: { matchLabels: { a: null } } } } },
    ['spec.selector.matchLabels', { a: '' }],
  ],
  [
    'a patch that duplicates an owner reference becomes a field manager, although the duplicate is dropped',
    objectOf('v1 ConfigMap', { metadata: { name: 'a', ownerReferences: [owner] } }),
    { verb: 'merge', body: { metadata: { ownerReferences: [owner, owner] } } },
    ['metadata.managedFields.1.manager', 'merge'],
  ],
  [
    'a duplicate owner reference is stored only once',
    objectOf('v1 ConfigMap', { metadata: { name: 'a', ownerReferences: [owner, owner] } }),
    { verb: 'merge', body: {} },
    ['metadata.ownerReferences', [owner]],
  ],
  [
    'an empty items list in the schema of a CustomResourceDefinition is dropped',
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
  [
    'a merge patch of a custom resource drops null fields inside list items',
    widget,
    { verb: 'merge', body: { spec: [{ a: null }] } },
    ['spec', [{}]],
  ],
  [
    'server-side apply decodes and validates the metadata of a custom resource',
    widget,
    { verb: 'apply', body: { ...widget, metadata: { name: 'a', ownerReferences: [{}] } } },
    /ownerReferences\[0\].apiVersion: Required value/u,
  ],
  [
    'server-side apply rejects a configuration with managedFields, even as an empty list',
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

t.test('isConflict is true for the error that a patch with an outdated UID gets', async (t) => {
  t.ok(
    isConflict(
      t.throws(() => write(kindOf(pod), created(pod), statusPatch({ metadata: { uid: 'other' } })), /immutable/u),
    ),
  );
});

t.test('a status patch may not remove the collisionCount of a DaemonSet, even if it is 0', async (t) => {
  const counted = (stored: KubeObject, collisionCount: number | null): KubeObject =>
    write(kindOf(daemonSet), stored, statusPatch({ status: { collisionCount } }));
  t.throws(() => counted(counted(created(daemonSet), 0), null), /cannot be decremented/u);
});

t.test('the name of a CertificateSigningRequest may not contain a slash', async (t) => {
  const request = objectOf('certificates.k8s.io/v1 CertificateSigningRequest', { metadata: { name: 'a/b' } });
  t.throws(() => created(request), /metadata.name: .* may not contain '\/'/u);
});

t.test(
  'when decideDeletion decides to delete a pod immediately, the pod that it returns has a deletionTimestamp',
  async (t) => {
    t.match(decideDeletion(kindOf(pod).resource, created(pod), {}, 0), {
      type: 'delete',
      object: { metadata: { deletionTimestamp: '1970-01-01T00:00:00Z', deletionGracePeriodSeconds: 0, generation: 2 } },
    });
  },
);

t.test('server-side apply rejects Secret data that is a list instead of a string', async (t) => {
  const body = objectOf('v1 Secret', { data: { a: [] } });
  t.throws(() => write(secrets, created(objectOf('v1 Secret', {})), { verb: 'apply', body }), /expected string/u);
});

t.test(
  'if an object has over 1,000 labels, an invalid label is rejected before the rest of the object is validated',
  async (t) => {
    const many = Object.fromEntries(Array.from({ length: 1001 }, (_, index) => [`k${index}`, index === 0 ? '!' : '']));
    const body = objectOf('v1 Pod', { metadata: { name: 'a', labels: many } });
    t.throws(() => created(body), /^(?!.*containers).*metadata.labels: Invalid value: "!"/u);
    const template = { metadata: { labels: many } };
    const workload = objectOf('apps/v1 Deployment', { spec: { template } });
    t.throws(() => created(workload), /^(?!.*selector).*spec.template.labels: Invalid value: "!"/u);
    const stored = created(objectOf('v1 ConfigMap', {}));
    const patch = { metadata: { labels: many }, $patch: 'unknown' };
    t.throws(() => write(configMaps, stored, { verb: 'strategic', body: patch }), /metadata.labels: Invalid value/u);
  },
);

t.test('a CertificateSigningRequest signed with RSA-PSS is accepted', async (t) => {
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

t.test(
  'server-side apply succeeds if a field manager owns part of an atomic field, as in objects from older clusters',
  async (t) => {
    const fieldsV1 = { 'f:spec': { 'f:selector': { 'f:app': {} } } };
    const entry = { manager: 'apply', operation: 'Apply', apiVersion: 'v1', fieldsType: 'FieldsV1', fieldsV1 };
    const body = objectOf('v1 Service', { spec: { clusterIP: 'None', selector: { app: 'a' } } });
    const managedFields = [entry, { ...entry, manager: 'other' }];
    const object = created(body);
    const stored = { ...object, metadata: { ...object.metadata, managedFields } } as KubeObject;
    t.has(write(kindOf(body), stored, { verb: 'apply', body: objectOf('v1 Service', {}) }), body);
  },
);

t.test(
  'server-side apply rejects a string or a list for a custom resource field whose schema declares a free-form object',
  async (t) => {
    const untyped = { 'x-kubernetes-preserve-unknown-fields': true };
    const openAPIV3Schema = { type: 'object', properties: { untyped, free: { ...untyped, type: 'object' } } };
    const [kind] = widgetKinds([{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }]) as [Kind];
    const apply = (fields: object) => write(kind, created(widget), { verb: 'apply', body: { ...widget, ...fields } });
    t.throws(() => apply({ free: 'x' }), /typed patch object .*\.free: expected map, got &\{x\}/u);
    t.throws(() => apply({ free: [] }), /\.free: expected map/u);
    const valid = { untyped: 'x', free: { a: [1], b: 'x' } };
    t.has(apply(valid), valid);
  },
);

t.test('a custom resource loses its field managers when an update stores a list in a formatted string', async (t) => {
  const openAPIV3Schema = { type: 'object', properties: { since: { type: 'string', format: 'date-time' } } };
  const [kind] = widgetKinds([{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }]) as [Kind];
  const stored = write(kind, created(widget), { verb: 'apply', body: { ...widget, since: '2020-01-01T00:00:00Z' } });
  t.ok(stored.metadata.managedFields);
  t.equal(write(kind, stored, { verb: 'merge', body: { since: [] } }).metadata.managedFields, undefined);
});

t.test(
  'a field manager that applied an empty labels map in v2 still owns the map after another manager removes the last label in v1',
  async (t) => {
    const [version] = definition.spec.versions;
    const kinds = widgetKinds([{ ...version }, { ...version, name: 'v2', storage: false }]);
    const [v1, v2] = ['v1', 'v2'].map((name) => kinds.find((kind) => kind.version === name)) as [Kind, Kind];
    const apply = (kind: Kind, stored: KubeObject, labels: object): KubeObject => {
      const body = objectOf(`${kind.apiVersion} Widget`, { metadata: { name: 'a', labels } });
      return write(kind, stored, { verb: 'apply', manager: kind.version, body });
    };
    const shared = apply(v2, apply(v1, created(widget), labels), {});
    const { metadata } = apply(v1, shared, {});
    t.equal(metadata.labels, undefined);
    t.same(metadata.managedFields?.find(({ manager }) => manager === 'v2')?.fieldsV1, {
      'f:metadata': { 'f:labels': {} },
    });
  },
);

t.test(
  'after a patch removes the rules of a ClusterRole, server-side apply reports a conflict for "rules: []" but not for "rules: null"',
  async (t) => {
    const role = objectOf('rbac.authorization.k8s.io/v1 ClusterRole', {});
    const kind = kindOf(role);
    const withRule = { ...role, rules: [{ nonResourceURLs: ['/a'], verbs: ['get'] }] };
    const emptied = write(kind, created(withRule), { verb: 'merge', body: { rules: null } });
    const apply = (fields: object) => write(kind, emptied, { verb: 'apply', body: { ...role, ...fields } });
    t.throws(() => apply({ rules: [] }), /conflict with "merge".*\.rules/u);
    t.doesNotThrow(() => apply({ rules: null }));
    t.doesNotThrow(() => apply({}));
  },
);
