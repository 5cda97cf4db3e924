/**
 * Tests how the dashboard relates objects to each other: kind names, the pods of workloads, a pod's dependencies,
 * revisions, and the warnings before a change.
 */
import t from 'tap';
import { deletionWarning, drainWarnings, findReplicaManager } from '../../dist/objects/consequences.js';
import { podsByNode, podsByWorkload, podsOfStackService, topLevel } from '../../dist/objects/holdings.js';
import { isKind, objectKeyOf, qualifiedKindName, referenceTo } from '../../dist/objects/kinds.js';
import { allContainers, findDependencies, podSpecOf } from '../../dist/objects/pod-spec.js';
import { type Revision, listRevisions, rollingKinds } from '../../dist/objects/rollout.js';
import { asJson, controlledBy, names, object, pod } from '../support/objects.ts';

void t.test(
  "qualifiedKindName appends the API group to a kind's name, except for core kinds and the kinds that the dashboard knows",
  async (t) => {
    const known = {
      v1: ['Pod', 'Anything'],
      'apiextensions.k8s.io/v1': ['CustomResourceDefinition'],
      'apps/v1': ['ControllerRevision', 'DaemonSet', 'Deployment', 'ReplicaSet', 'StatefulSet'],
      'autoscaling/v2': ['HorizontalPodAutoscaler'],
      'autoscaling.k8s.io/v1': ['VerticalPodAutoscaler'],
      'batch/v1': ['CronJob', 'Job'],
      'clusters.clusternet.io/v1beta1': ['ManagedCluster'],
      'compose.flotilla.dev/v1': ['StackService'],
      'discovery.k8s.io/v1': ['EndpointSlice'],
      'networking.k8s.io/v1': ['Ingress'],
    };
    for (const [apiVersion, kinds] of Object.entries(known))
      t.strictSame(
        kinds.map((kind) => qualifiedKindName({ apiVersion, kind })),
        kinds,
      );
    t.equal(
      qualifiedKindName({ apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy' }),
      'NetworkPolicy.networking.k8s.io',
    );
    t.equal(qualifiedKindName({}), '');
    const knative = object('Service', { apiVersion: 'serving.knative.dev/v1' });
    t.strictSame([isKind(knative, 'Service'), isKind(object('Service'), 'Pod', 'Service')], [false, true]);
    t.strictSame(referenceTo(knative), { kind: 'Service.serving.knative.dev', namespace: 'shop', name: 'web' });
    t.strictSame([objectKeyOf(knative), objectKeyOf({ metadata: { name: 'node' } })], ['shop/web', '/node']);
    t.strictSame(rollingKinds, ['Deployment', 'StatefulSet', 'DaemonSet']);
  },
);

void t.test('podsByNode groups only the pods that are bound to a node and have not finished', async (t) => {
  const on = (name: string, phase?: string) => pod(name, { spec: { nodeName: 'a' }, status: phase && { phase } });
  const held = podsByNode([
    on('new'),
    on('running', 'Running'),
    on('done', 'Succeeded'),
    on('failed', 'Failed'),
    pod('unbound'),
  ]);
  t.strictSame(
    [...held].map(([node, pods]) => [node, names(pods)]),
    [['a', ['new', 'running']]],
  );
});

void t.test(
  'podsByWorkload gives a Deployment the pods of all its ReplicaSets, and topLevel omits those ReplicaSets',
  async (t) => {
    const set = (uid: string, owner: string) =>
      object('ReplicaSet', { metadata: { name: uid, uid, ...controlledBy(owner) } });
    const workloads = [
      object('Deployment', { metadata: { uid: 'web' } }),
      set('old', 'web'),
      set('empty', 'web'),
      set('new', 'web'),
      set('foreign', 'operator'),
    ];
    const pods = [
      pod('a', { metadata: controlledBy('old') }),
      pod('b', { metadata: controlledBy('new') }),
      pod('bare'),
    ];
    const held = podsByWorkload(pods, workloads);
    t.strictSame(
      ['web', 'old', 'new', undefined].map((uid) => names(held.get(uid))),
      [['a', 'b'], ['a'], ['b'], ['bare']],
    );
    t.strictSame(names(topLevel(workloads)), ['web', 'foreign']);
  },
);

void t.test(
  "podsOfStackService returns the pods in the StackService's namespace that have its service label",
  async (t) => {
    const labeled = (name: string, service: string, namespace = 'shop') =>
      pod(name, { metadata: { namespace, labels: { 'compose.flotilla.dev/service': service } } });
    const pods = [labeled('own', 'web'), labeled('db', 'db'), labeled('elsewhere', 'web', 'blog'), pod('bare')];
    t.strictSame(names(podsOfStackService(object('StackService'), pods)), ['own']);
  },
);

void t.test(
  "podSpecOf finds the pod template's spec in every workload kind, and returns undefined for other kinds",
  async (t) => {
    const spec = { containers: [{ name: 'app' }], initContainers: [{ name: 'init' }] };
    for (const kind of ['Deployment', 'StatefulSet', 'DaemonSet', 'ReplicaSet', 'Job'])
      t.equal(podSpecOf(object(kind, { spec: { template: { spec } } })), spec, kind);
    t.equal(podSpecOf(object('CronJob', { spec: { jobTemplate: { spec: { template: { spec } } } } })), spec);
    t.equal(podSpecOf(object('Widget', { spec: { template: { spec } } })), undefined);
    for (const partial of [{}, { jobTemplate: {} }, { jobTemplate: { spec: {} } }])
      t.equal(podSpecOf(object('CronJob', { spec: partial })), undefined);
    t.strictSame(allContainers(spec as never), [{ name: 'app' }, { name: 'init' }]);
    t.strictSame(allContainers(podSpecOf(object('Job'))), []);
  },
);

void t.test(
  'findDependencies lists every way in which a pod uses a PVC, a ConfigMap, a Secret or a ServiceAccount',
  async (t) => {
    const spec = {
      serviceAccountName: 'robot',
      imagePullSecrets: [{ name: 'registry' }],
      initContainers: [
        {
          volumeMounts: [
            { name: 'data', mountPath: '/seed' },
            { name: 'data', mountPath: '/data' },
          ],
        },
      ],
      containers: [
        {
          volumeMounts: [{ name: 'data', mountPath: '/data' }],
          envFrom: [{ configMapRef: { name: 'settings' } }, { secretRef: { name: 'keys' } }],
          env: [
            { name: 'PLAIN' },
            { name: 'A', valueFrom: { configMapKeyRef: { name: 'settings' } } },
            { name: 'B', valueFrom: { secretKeyRef: { name: 'keys' } } },
          ],
        },
        {},
      ],
      volumes: [
        { name: 'data', persistentVolumeClaim: { claimName: 'disk' } },
        { name: 'scratch', ephemeral: {} },
        { name: 'conf', configMap: { name: 'nginx' } },
        { name: 'tls', secret: { secretName: 'cert' } },
        { name: 'both', projected: { sources: [{ configMap: { name: 'ca' } }, { secret: { name: 'token' } }] } },
      ],
    };
    const expected = [
      'PersistentVolumeClaim shop/disk mounted at /data, /seed',
      'PersistentVolumeClaim shop/web-scratch as volume scratch',
      'ConfigMap shop/nginx as volume conf',
      'Secret shop/cert as volume tls',
      'ConfigMap shop/ca as volume both',
      'Secret shop/token as volume both',
      'ConfigMap shop/settings as environment',
      'Secret shop/keys as environment',
      'ConfigMap shop/settings as variable A',
      'Secret shop/keys as variable B',
      'Secret shop/registry for image pulls',
      'ServiceAccount shop/robot for API access',
    ];
    const uses = (kind: string, spec: object) =>
      findDependencies(object(kind, { spec })).map(
        ({ kind, namespace, name, how }) => `${kind} ${namespace}/${name} ${how}`,
      );
    t.strictSame(uses('Pod', spec), expected);
    t.strictSame(uses('Job', { template: { spec } }), expected.toSpliced(1, 1), 'a template has no ephemeral claim');
    t.strictSame(uses('Service', {}), []);
  },
);

void t.test(
  "listRevisions returns only the workload's own revisions, newest first, each with the template for a rollback",
  async (t) => {
    const template = { metadata: { annotations: { a: 'b' }, labels: { app: 'web' } }, spec: { hostname: 'x' } };
    const hashed = {
      ...template,
      metadata: { ...template.metadata, labels: { app: 'web', 'pod-template-hash': 'abc' } },
    };
    const set = (revision: string, owner = 'web') =>
      object('ReplicaSet', {
        metadata: { ...controlledBy(owner), annotations: { 'deployment.kubernetes.io/revision': revision } },
        spec: { template: hashed },
      });
    const history = (sources: readonly unknown[]) =>
      asJson(
        listRevisions(object('Deployment', { metadata: { uid: 'web' } }), sources as Revision['source'][]).map(
          ({ number, template }) => [number, template],
        ),
      );
    t.strictSame(
      history([set('9'), object('ReplicaSet', { metadata: controlledBy('web') }), set('10'), set('11', 'db')]),
      [
        [10, template],
        [9, template],
        [0, { metadata: { labels: {} } }],
      ],
    );
    const data = { spec: { template: { $patch: 'replace', ...template } } };
    t.strictSame(history([{ metadata: controlledBy('web'), revision: 3, data }]), [[3, template]]);
  },
);

void t.test(
  'drainWarnings names the evicted pods that have no controller, and those that would lose emptyDir data',
  async (t) => {
    const spec = { nodeName: 'a', volumes: [{ name: 'conf' }, { emptyDir: {} }] };
    const pods = [
      pod('bare', { spec: { nodeName: 'a' } }),
      pod('both', { spec }),
      pod('cache', { spec, metadata: controlledBy('web') }),
      pod('ended', { spec, status: { phase: 'Succeeded' } }),
      pod('daemon', { spec, metadata: controlledBy('logs', 'DaemonSet') }),
      pod('static', { spec, metadata: { annotations: { 'kubernetes.io/config.mirror': '' } } }),
    ];
    t.strictSame(drainWarnings(pods), [
      'No controller will replace: shop/bare, shop/both',
      'Data in emptyDir volumes is lost: shop/both, shop/cache',
    ]);
    t.strictSame(drainWarnings(pods.slice(3)), []);
  },
);

void t.test(
  'deletionWarning marks a deletion as dangerous if it would destroy data or many other objects',
  async (t) => {
    const grave = {
      Namespace: /Everything in it/,
      CustomResourceDefinition: /All objects/,
      PersistentVolumeClaim: /data goes too/,
      PersistentVolume: /data goes too/,
      Node: /disruption budgets/,
    };
    for (const [kind, text] of Object.entries(grave)) t.match(deletionWarning(object(kind)), { text, isGrave: true });
    t.strictSame(deletionWarning(object('Deployment')), {
      text: 'The objects that it owns are deleted too. This cannot be undone.',
      isGrave: false,
    });
    t.match(deletionWarning(pod('a', { metadata: controlledBy('web') })), {
      text: /may create a replacement/,
      isGrave: false,
    });
  },
);

void t.test(
  'findReplicaManager returns the HPA or the controlling owner that could revert a manual scaling',
  async (t) => {
    const autoscaler = (name: string, scaleTargetRef?: object) =>
      object<never>('HorizontalPodAutoscaler', { metadata: { name }, spec: { scaleTargetRef } });
    const others = [
      autoscaler('a'),
      autoscaler('b', { kind: 'Deployment', name: 'db' }),
      autoscaler('c', { kind: 'StatefulSet', name: 'web' }),
    ];
    const owned = object('Deployment', { metadata: controlledBy('operator', 'Widget') });
    t.equal(findReplicaManager(object('Deployment'), others), undefined);
    t.match(findReplicaManager(owned, others), { kind: 'Widget', name: 'operator' });
    t.strictSame(findReplicaManager(owned, [autoscaler('d', { kind: 'Deployment', name: 'web' })]), {
      kind: 'HorizontalPodAutoscaler',
      name: 'd',
    });
  },
);
