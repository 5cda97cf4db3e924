/** Tests the kind registry, and the defaults, validation and strategies of several built-in kinds. */
import {
  decodeObject,
  decideDeletion,
  endpointSlices,
  events,
  fieldErrorText,
  kindRegistry,
  builtinKinds,
  kinds,
  leases,
  namespaces,
  nodes,
  pods,
  secrets,
  services,
  type Kind,
  type KubeObject,
} from '@flotilla/api';
import t from 'tap';

type Json = Readonly<Record<string, unknown>>;

function created<T extends KubeObject>(kind: Kind<T>, body: Json): T {
  const metadata = { name: 'x', ...(kind.namespaced && { namespace: 'default' }), resourceVersion: '1' };
  const { object } = decodeObject(kind, { metadata, ...body });
  return kind.resource.strategy.prepareForCreate(kind.resource.defaults(object));
}

function problems<T extends KubeObject>(kind: Kind<T>, body: Json): readonly string[] {
  return kind.resource.validate(created(kind, body)).map(fieldErrorText);
}

/** Returns the errors of an update from `before` to `after`. */
function updateProblems<T extends KubeObject>(kind: Kind<T>, before: Json, after: Json): readonly string[] {
  const old = created(kind, before);
  return kind.resource
    .validateUpdate(kind.resource.strategy.prepareForUpdate(created(kind, after), old, '2026-01-01T00:00:00Z'), old)
    .map(fieldErrorText);
}

void t.test('the kind registry finds kinds by resource and by type, and rejects duplicate registrations', (t) => {
  t.equal(builtinKinds.byResource({ group: '', version: 'v1', resource: 'pods' }), pods);
  t.equal(builtinKinds.byKind({ group: 'coordination.k8s.io', version: 'v1', kind: 'Lease' }), leases);
  t.equal(builtinKinds.byType({ apiVersion: 'v1', kind: 'Node' }), nodes);
  t.equal(builtinKinds.byResource({ group: 'apps', version: 'v1', resource: 'pods' }), undefined);
  t.throws(() => kindRegistry([...kinds, pods]), { message: 'two kinds are registered as v1 pods' });
  t.end();
});

void t.test('a new Service gets the same defaults as in Kubernetes', (t) => {
  t.same(created(services, { spec: { ports: [{ port: 80 }] } }).spec, {
    type: 'ClusterIP',
    sessionAffinity: 'None',
    internalTrafficPolicy: 'Cluster',
    ports: [{ port: 80, protocol: 'TCP', targetPort: 80 }],
  });
  t.match(created(services, { spec: { clusterIP: 'None' } }).spec, { clusterIP: 'None', clusterIPs: ['None'] });
  t.match(created(services, { spec: { sessionAffinity: 'ClientIP', type: 'NodePort' } }).spec, {
    externalTrafficPolicy: 'Cluster',
    sessionAffinityConfig: { clientIP: { timeoutSeconds: 10800 } },
  });
  t.end();
});

void t.test(
  'an update of a Service keeps its allocated cluster IP and node ports, and cannot change the cluster IP',
  (t) => {
    const spec = { type: 'NodePort', clusterIP: '10.0.0.1', ports: [{ name: 'a', port: 80, nodePort: 30080 }] };
    const old = created(services, { spec });
    const kept = services.resource.strategy.prepareForUpdate(
      created(services, { spec: { type: 'NodePort', ports: [{ name: 'a', port: 80 }] } }),
      old,
      '2026-01-01T00:00:00Z',
    );
    t.match(kept.spec, { clusterIP: '10.0.0.1', clusterIPs: ['10.0.0.1'], ports: [{ nodePort: 30080 }] });
    t.same(updateProblems(services, { spec }, { spec: { ...spec, clusterIP: '10.0.0.2' } }), [
      'spec.clusterIPs[0]: Invalid value: ["10.0.0.2"]: may not change once set',
    ]);
    t.end();
  },
);

void t.test('a new Namespace is Active and has the name label and the kubernetes finalizer', (t) => {
  const namespace = created(namespaces, {});
  t.same(namespace.metadata.labels, { 'kubernetes.io/metadata.name': 'x' });
  t.same(namespace.spec, { finalizers: ['kubernetes'] });
  t.same(namespace.status, { phase: 'Active' });
  t.same(
    namespaces.resource.strategy.prepareForUpdate({ ...namespace, spec: {} }, namespace, '2026-01-01T00:00:00Z').spec,
    {
      finalizers: ['kubernetes'],
    },
  );
  t.end();
});

void t.test(
  'creating a Node keeps the submitted status and defaults allocatable to the capacity, but fails if the Node has a namespace',
  (t) => {
    const node = created(nodes, {
      status: { capacity: { cpu: '2' } },
      spec: { taints: [{ key: 'a', effect: 'NoSchedule' }] },
    });
    t.match(node.status, { capacity: { cpu: '2' }, allocatable: { cpu: '2' } });
    t.same(problems(nodes, { metadata: { name: 'x', namespace: 'y' } }), [
      'metadata.namespace: Forbidden: not allowed on this type',
    ]);
    t.end();
  },
);

void t.test(
  "the stringData of a Secret is stored in data as base64, and the Secret's type is validated and immutable",
  (t) => {
    const secret = created(secrets, { stringData: { a: 'hi' }, data: { a: 'eA==', b: 'eA==' } });
    t.match(secret, { type: 'Opaque', data: { a: 'aGk=', b: 'eA==' } });
    t.notOk('stringData' in secret);
    t.same(problems(secrets, { type: 'kubernetes.io/tls', data: { 'tls.crt': '' } }), [
      'data[tls.key]: Required value',
    ]);
    t.same(updateProblems(secrets, {}, { type: 'other' }), ['type: Invalid value: "other": field is immutable']);
    t.end();
  },
);

void t.test(
  'an EndpointSlice accepts loopback addresses, but requires addresses that match its immutable addressType',
  (t) => {
    const slice = (address: string, addressType = 'IPv4'): Json => ({
      addressType,
      endpoints: [{ addresses: [address] }],
      ports: [{ port: 80 }],
    });
    t.same(problems(endpointSlices, slice('127.1.2.3')), []);
    t.same(created(endpointSlices, slice('127.1.2.3')).ports, [{ name: '', port: 80, protocol: 'TCP' }]);
    t.same(problems(endpointSlices, slice('::1')), [
      'endpoints[0].addresses: Invalid value: "::1": must be an IPv4 address',
    ]);
    t.same(problems(endpointSlices, { endpoints: [{}] }).slice(0, 2), [
      'addressType: Required value',
      'endpoints[0].addresses: Required value: must contain at least 1 address',
    ]);
    t.same(updateProblems(endpointSlices, slice('1.2.3.4'), slice('::1', 'IPv6')), [
      'addressType: Invalid value: null: field is immutable',
    ]);
    t.end();
  },
);

void t.test('an Event must be in the namespace of its involved object, and expires after an hour', (t) => {
  t.same(problems(events, { involvedObject: { namespace: 'other' } }), [
    'involvedObject.namespace: Invalid value: "other": does not match event.namespace',
  ]);
  t.same(problems(events, { involvedObject: { kind: 'Node', name: 'n' } }), []);
  const metadata = { name: 'system:node.17a', namespace: 'default' };
  t.same(problems(events, { metadata, involvedObject: { kind: 'ClusterRole', name: 'system:node' } }), []);
  t.equal(events.resource.strategy.ttlSeconds, 3600);
  t.end();
});

void t.test('a Lease needs a positive duration and does not allow unconditional updates', (t) => {
  t.same(problems(leases, { spec: { leaseDurationSeconds: 0, leaseTransitions: -1 } }), [
    'spec.leaseDurationSeconds: Invalid value: 0: must be greater than 0',
    'spec.leaseTransitions: Invalid value: -1: must be greater than or equal to 0',
  ]);
  t.notOk(leases.resource.strategy.allowUnconditionalUpdate);
  t.end();
});

const pluralsWith = (test: (strategy: Kind['resource']['strategy']) => boolean): string =>
  [...new Set(kinds.filter(({ resource }) => test(resource.strategy)).map(({ plural }) => plural))]
    .toSorted()
    .join(' ');

// The expected lists are taken from the strategies and stores in `pkg/registry` of Kubernetes.
void t.test('the update and delete settings of the built-in kinds match the registry strategies of Kubernetes', (t) => {
  t.equal(
    pluralsWith(({ allowUnconditionalUpdate }) => !allowUnconditionalUpdate),
    'apiservices clustertrustbundles csidrivers csinodes csistoragecapacities customresourcedefinitions devicetaintrules leases mutatingadmissionpolicies mutatingadmissionpolicybindings mutatingwebhookconfigurations podcertificaterequests poddisruptionbudgets podgroups runtimeclasses storageversionmigrations validatingadmissionpolicies validatingadmissionpolicybindings validatingwebhookconfigurations volumeattachments workloads',
  );
  t.equal(
    pluralsWith(({ allowCreateOnUpdate }) => allowCreateOnUpdate),
    'clusterrolebindings clusterroles endpoints events leases limitranges rolebindings roles runtimeclasses services',
  );
  t.equal(
    pluralsWith(({ deleteAnswer }) => deleteAnswer === 'object'),
    'csidrivers csinodes deviceclasses namespaces persistentvolumeclaims persistentvolumes pods podtemplates resourceclaims resourceclaimtemplates resourcequotas resourceslices serviceaccounts services storageclasses volumeattachments volumeattributesclasses',
  );
  t.equal(
    pluralsWith(({ dependents }) => dependents === 'orphaned'),
    'jobs replicationcontrollers',
  );
  t.end();
});

void t.test('a foreground delete removes an Event immediately, without adding a finalizer', (t) => {
  const event = created(events, { involvedObject: {} });
  t.equal(decideDeletion(events.resource, event, { propagationPolicy: 'Foreground' }, 0).type, 'delete');
  t.end();
});

void t.test(
  'a status update of a ResourceClaim, ServiceCIDR, ValidatingAdmissionPolicy or VolumeAttachment cannot change metadata',
  (t) => {
    for (const plural of ['resourceclaims', 'servicecidrs', 'validatingadmissionpolicies', 'volumeattachments']) {
      const strategy = kinds.find((kind) => kind.plural === plural)?.resource.strategy;
      const old = { apiVersion: '', kind: '', metadata: { name: 'x', finalizers: ['a/b'] } };
      const sent = { ...old, metadata: { name: 'x', labels: { a: 'b' } } };
      t.equal(
        JSON.stringify(strategy?.prepareForStatusUpdate(sent, old, '').metadata),
        JSON.stringify(old.metadata),
        plural,
      );
    }
    t.end();
  },
);
