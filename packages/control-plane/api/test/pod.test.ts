/** Tests the defaults, validation, update rules, grace period and QoS class of pods. */
import { decodeObject, fieldErrorText, pods, qosClassOf, type Pod } from '@flotilla/api';
import t from 'tap';

type Json = Readonly<Record<string, unknown>>;

const plain: Json = { containers: [{ name: 'a', image: 'node' }] };

function made(spec: Json = plain, metadata: Json = {}): Pod {
  const { object } = decodeObject(pods, { metadata: { name: 'p', namespace: 'default', ...metadata }, spec });
  return pods.resource.strategy.prepareForCreate(pods.resource.defaults(object));
}

function problems(spec: Json, metadata: Json = {}): readonly string[] {
  return pods.resource.validate(made(spec, metadata)).map(fieldErrorText);
}

void t.test('a new pod gets the same defaults as in Kubernetes', (t) => {
  const probe = { httpGet: { port: 80 }, periodSeconds: 0, timeoutSeconds: 5 };
  const container = {
    name: 'a',
    image: 'node:22',
    ports: [{ containerPort: 80 }],
    livenessProbe: probe,
    resources: { limits: { cpu: '1' } },
    env: [{ name: 'IP', valueFrom: { fieldRef: { fieldPath: 'status.podIP' } } }],
  };
  const volumes = [
    { name: 'v' },
    { name: 'c', configMap: { name: 'x' } },
    { name: 's', secret: { secretName: 'x', defaultMode: 256 } },
  ];
  const pod = made({ containers: [container], serviceAccountName: 'me', volumes });
  t.same(pod.status, { phase: 'Pending', qosClass: 'Burstable' });
  t.equal(pod.metadata.generation, 1);
  t.same(pod.spec, {
    restartPolicy: 'Always',
    dnsPolicy: 'ClusterFirst',
    terminationGracePeriodSeconds: 30,
    schedulerName: 'default-scheduler',
    securityContext: {},
    enableServiceLinks: true,
    serviceAccount: 'me',
    serviceAccountName: 'me',
    volumes: [
      { name: 'v', emptyDir: {} },
      { name: 'c', configMap: { name: 'x', defaultMode: 420 } },
      { name: 's', secret: { secretName: 'x', defaultMode: 256 } },
    ],
    containers: [
      {
        ...container,
        imagePullPolicy: 'IfNotPresent',
        terminationMessagePath: '/dev/termination-log',
        terminationMessagePolicy: 'File',
        ports: [{ containerPort: 80, protocol: 'TCP' }],
        resources: { limits: { cpu: '1' }, requests: { cpu: '1' } },
        env: [{ name: 'IP', valueFrom: { fieldRef: { apiVersion: 'v1', fieldPath: 'status.podIP' } } }],
        livenessProbe: {
          httpGet: { port: 80, path: '/', scheme: 'HTTP' },
          timeoutSeconds: 5,
          periodSeconds: 10,
          successThreshold: 1,
          failureThreshold: 3,
        },
      },
    ],
  });
  t.same(problems({ containers: [container], volumes }), []);
  t.end();
});

void t.test(
  'the default imagePullPolicy is Always for an untagged or latest image, and IfNotPresent otherwise',
  (t) => {
    const policy = (image: string): string | undefined =>
      made({ containers: [{ name: 'a', image }] }).spec.containers[0]?.imagePullPolicy;
    for (const image of ['node', 'node:latest', 'host:5000/node']) t.equal(policy(image), 'Always', image);
    for (const image of ['node:22', 'host:5000/node:22', 'node@sha256:abc', 'node:22@sha256:abc'])
      t.equal(policy(image), 'IfNotPresent', image);
    t.end();
  },
);

void t.test('defaulting a pod a second time changes nothing', (t) => {
  const pod = made();
  t.same(pods.resource.defaults(pod), pod);
  t.end();
});

void t.test('pod validation requires a name that is a DNS subdomain, a namespace and valid labels', (t) => {
  t.same(problems(plain, { name: '' }), ['metadata.name: Required value: name or generateName is required']);
  t.match(problems(plain, { name: 'Web_1' }), [
    /^metadata\.name: Invalid value: "Web_1": a lowercase RFC 1123 subdomain must consist of/u,
  ]);
  t.match(problems(plain, { name: 'a'.repeat(254) }), [/must be no more than 253 characters$/u]);
  t.match(problems(plain, { labels: { 'a/b/c': 'x', k: '-' } }), [
    /^metadata\.labels: Invalid value: "a\/b\/c": a qualified name must consist of/u,
    /^metadata\.labels: Invalid value: "-": a valid label must be an empty string or consist of/u,
  ]);
  t.same(problems(plain, { namespace: '' }), ['metadata.namespace: Required value']);
  t.end();
});

function updated(change: (pod: Pod) => Pod, old: Pod = stored()): Pod {
  return pods.resource.strategy.prepareForUpdate(change(old), old, '2026-01-01T00:00:00Z');
}

function stored(): Pod {
  const pod = made();
  return { ...pod, metadata: { ...pod.metadata, uid: 'u', resourceVersion: '1' } };
}

function updateProblems(change: (pod: Pod) => Pod, old: Pod = stored()): readonly string[] {
  return pods.resource.validateUpdate(updated(change, old), old).map(fieldErrorText);
}

void t.test(
  'a pod update may change images and add tolerations, but may not change the hostname, container list, name or UID',
  (t) => {
    const setImage = (image: string) => (pod: Pod) => ({
      ...pod,
      spec: { ...pod.spec, containers: pod.spec.containers.map((one) => ({ ...one, image })) },
    });
    t.same(updateProblems(setImage('node:23')), []);
    t.equal(updated(setImage('node:23')).metadata.generation, 2);
    t.equal(updated((pod) => ({ ...pod, metadata: { ...pod.metadata, labels: { a: 'b' } } })).metadata.generation, 1);
    t.same(
      updateProblems((pod) => ({ ...pod, spec: { ...pod.spec, tolerations: [{ key: 'a', operator: 'Exists' }] } })),
      [],
    );
    t.match(
      updateProblems((pod) => ({ ...pod, spec: { ...pod.spec, hostname: 'x' } })),
      [/^spec: Forbidden: pod updates may not change fields other than/u],
    );
    t.same(
      updateProblems((pod) => ({ ...pod, spec: { ...pod.spec, containers: [] } })),
      ['spec.containers: Required value', 'spec.containers: Forbidden: pod updates may not add or remove containers'],
    );
    t.same(
      updateProblems((pod) => ({ ...pod, metadata: { ...pod.metadata, name: 'q', uid: 'v' } })),
      ['metadata.name: Invalid value: "q": field is immutable', 'metadata.uid: Invalid value: "v": field is immutable'],
    );
    t.end();
  },
);

void t.test(
  'a pod update cannot change the status, and a status update cannot change the spec or owner references',
  (t) => {
    const old = stored();
    t.same(updated((pod) => ({ ...pod, status: { phase: 'Running' } })).status, old.status);
    const change = {
      ...old,
      metadata: { ...old.metadata, labels: { a: 'b' }, ownerReferences: [] },
      spec: { containers: [] },
      status: { phase: 'Running' },
    };
    const written = pods.resource.strategy.prepareForStatusUpdate(change, old, '2026-01-01T00:00:00Z');
    t.same(written.spec, old.spec);
    t.same(written.status, { phase: 'Running', qosClass: 'BestEffort' });
    t.same(written.metadata.labels, { a: 'b' });
    t.equal(written.metadata.ownerReferences, undefined);
    t.end();
  },
);

void t.test('an update cannot add a finalizer to a pod that is being deleted', (t) => {
  const old = stored();
  const dying = {
    ...old,
    metadata: { ...old.metadata, deletionTimestamp: '2026-01-01T00:00:00Z', finalizers: ['a/b'] },
  };
  const add = (pod: Pod): Pod => ({ ...pod, metadata: { ...pod.metadata, finalizers: ['a/b', 'c/d'] } });
  t.same(updateProblems(add, dying), [
    'metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new finalizers []string{"c/d"}',
  ]);
  t.end();
});

void t.test(
  'deleting a running pod uses a grace period, but an unscheduled or finished pod is deleted immediately',
  (t) => {
    const { gracePeriodSeconds } = pods.resource.strategy;
    const pod = made();
    const bound = { ...pod, spec: { ...pod.spec, nodeName: 'n' } };
    t.equal(gracePeriodSeconds(pod, undefined), 0);
    t.equal(gracePeriodSeconds(bound, undefined), 30);
    t.equal(gracePeriodSeconds(bound, 5), 5);
    t.equal(gracePeriodSeconds(bound, -1), 1);
    t.equal(gracePeriodSeconds({ ...bound, status: { phase: 'Failed' } }, 5), 0);
    t.end();
  },
);

void t.test('qosClassOf derives the QoS class of a pod from its requests and limits', (t) => {
  const qos = (...resources: readonly Json[]): string =>
    qosClassOf(
      made({ containers: resources.map((one, index) => ({ name: `c${index}`, image: 'x', resources: one })) }).spec,
    );
  t.equal(qos({}), 'BestEffort');
  t.equal(qos({ requests: { cpu: '1' } }), 'Burstable');
  t.equal(qos({ limits: { cpu: '1', memory: '1Gi' } }), 'Guaranteed');
  t.equal(qos({ limits: { cpu: '1', memory: '1Gi' } }, {}), 'Burstable');
  t.equal(qos({ limits: { cpu: '1', memory: '1Gi' }, requests: { cpu: '500m' } }), 'Burstable');
  t.end();
});
