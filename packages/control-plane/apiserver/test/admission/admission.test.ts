/**
 * Tests the admission plugins that are enabled by default: the defaults that each plugin adds to objects, and the
 * requests that it rejects.
 */
import { generateKeyPairSync } from 'node:crypto';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { pod, pods } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const claims = '/api/v1/namespaces/default/persistentvolumeclaims';
const classes = {
  priority: '/apis/scheduling.k8s.io/v1/priorityclasses',
  runtime: '/apis/node.k8s.io/v1/runtimeclasses',
  storage: '/apis/storage.k8s.io/v1/storageclasses',
  ingress: '/apis/networking.k8s.io/v1/ingressclasses',
};
const dry = (path: string): string => `${path}?dryRun=All`;
const refusal = ({ code, json }: Response): string => (code < 300 ? 'accepted' : `${code} ${json.message}`);

t.test('admission gives a minimal pod the default ServiceAccount, priority and tolerations', async (t) => {
  const { json } = await client.create(dry(pods), pod('plain'));
  t.match(json.spec, {
    serviceAccountName: 'default',
    priority: 0,
    preemptionPolicy: 'PreemptLowerPriority',
    tolerations: [
      { key: 'node.kubernetes.io/not-ready', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 300 },
      { key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 300 },
    ],
  });
  const all = [{ operator: 'Exists' }];
  const tolerant = await client.create(dry(pods), pod('tolerant', { tolerations: all }));
  t.match(tolerant.json.spec, { tolerations: all });
  t.match(
    refusal(await client.create(dry(pods), pod('p', { serviceAccountName: 'ghost' }))),
    /serviceaccount "ghost" not found/u,
  );
});

t.test(
  "admission sets a pod's priority from its PriorityClass, and rejects an unknown class or a conflicting priority",
  async (t) => {
    const create = (name: string, more: object) => client.create(classes.priority, { metadata: { name }, ...more });
    await create('high', { value: 1000, preemptionPolicy: 'Never' });
    await create('usual', { value: 10, globalDefault: true });
    t.match(refusal(await create('second', { value: 1, globalDefault: true })), /usual is already marked as default/u);
    const specOf = async (spec: Readonly<Record<string, unknown>>) =>
      (await client.create(dry(pods), pod('p', spec))).json.spec;
    t.match(await specOf({ priorityClassName: 'high' }), { priority: 1000, preemptionPolicy: 'Never' });
    t.match(await specOf({}), { priority: 10, priorityClassName: 'usual' });
    t.match(await specOf({ priorityClassName: 'system-node-critical' }), { priority: 2_000_001_000 });
    const refused = async (spec: Readonly<Record<string, unknown>>) =>
      refusal(await client.create(dry(pods), pod('p', spec)));
    t.match(await refused({ priorityClassName: 'none' }), /no PriorityClass with name none was found/u);
    t.match(await refused({ priority: 7 }), /the integer value of priority \(7\) must not be provided in pod spec/u);
    await client.remove(`${classes.priority}/usual`);
  },
);

t.test(
  'a LimitRange fills in default requests and limits, and rejects pods and PersistentVolumeClaims outside its bounds',
  async (t) => {
    await client.create('/api/v1/namespaces', { metadata: { name: 'limited' } });
    const limits = [
      {
        type: 'Container',
        default: { cpu: '500m' },
        defaultRequest: { cpu: '100m' },
        min: { cpu: '50m' },
        max: { cpu: '1' },
        maxLimitRequestRatio: { cpu: '10' },
      },
      { type: 'Pod', max: { memory: '1Gi' } },
      { type: 'PersistentVolumeClaim', min: { storage: '1Gi' }, max: { storage: '2Gi' } },
    ];
    await client.create('/api/v1/namespaces/limited/limitranges', { metadata: { name: 'l' }, spec: { limits } });
    const create = (resources?: object) => {
      const containers = [{ name: 'main', image: 'none', ...(resources && { resources }) }];
      return client.create(dry('/api/v1/namespaces/limited/pods'), pod('p', { containers }));
    };
    const memory = { limits: { memory: '1Gi' } };
    const { json } = await create(memory);
    t.match(json.spec, {
      containers: [{ resources: { requests: { cpu: '100m' }, limits: { cpu: '500m', memory: '1Gi' } } }],
    });
    t.match(json.metadata.annotations, {
      'kubernetes.io/limit-ranger':
        'LimitRanger plugin set: cpu request for container main; cpu limit for container main',
    });
    const cases: readonly (readonly [object | undefined, string])[] = [
      [undefined, 'maximum memory usage per Pod is 1Gi.  No limit is specified'],
      [
        { limits: { cpu: '2', memory: '1Gi' }, requests: { cpu: '1' } },
        'maximum cpu usage per Container is 1, but limit is 2',
      ],
      [
        { limits: { cpu: '40m', memory: '1Gi' }, requests: { cpu: '40m' } },
        'minimum cpu usage per Container is 50m, but request is 40m',
      ],
      [
        { limits: { cpu: '1', memory: '1Gi' }, requests: { cpu: '50m' } },
        'cpu max limit to request ratio per Container is 10, but provided ratio is 20.000000',
      ],
      [
        { limits: { cpu: '2', memory: '2Gi' }, requests: { cpu: '1' } },
        '[maximum cpu usage per Container is 1, but limit is 2, maximum memory usage per Pod is 1Gi, but limit is 2Gi]',
      ],
    ];
    for (const [resources, expected] of cases) {
      t.equal(refusal(await create(resources)), `403 pods "p" is forbidden: ${expected}`);
    }
    const claim = {
      metadata: { name: 'c' },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '3Gi' } } },
    };
    t.match(
      refusal(await client.create(dry('/api/v1/namespaces/limited/persistentvolumeclaims'), claim)),
      /maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 3Gi/u,
    );
  },
);

t.test(
  'PersistentVolumeClaims and Ingresses get the default class, and a claim can grow only if its StorageClass allows expansion',
  async (t) => {
    const mark = (key: string) => ({ annotations: { [`${key}.kubernetes.io/is-default-class`]: 'true' } });
    await client.create(classes.storage, {
      metadata: { name: 'fast', ...mark('storageclass') },
      provisioner: 'x.io/p',
    });
    await client.create(classes.ingress, {
      metadata: { name: 'edge', ...mark('ingressclass') },
      spec: { controller: 'x.io/c' },
    });
    const resources = { requests: { storage: '1Gi' } };
    const claim = await client.create(claims, {
      metadata: { name: 'c' },
      spec: { accessModes: ['ReadWriteOnce'], resources },
    });
    t.match(claim.json.spec, { storageClassName: 'fast' });
    t.strictSame(claim.json.metadata.finalizers, ['kubernetes.io/pvc-protection']);
    const attributes = await client.create('/apis/storage.k8s.io/v1/volumeattributesclasses', {
      metadata: { name: 'gold' },
      driverName: 'x.io',
      parameters: { iops: '1' },
    });
    t.strictSame(attributes.json.metadata.finalizers, ['kubernetes.io/vac-protection']);
    const backend = { service: { name: 's', port: { number: 80 } } };
    const ingress = { metadata: { name: 'i' }, spec: { defaultBackend: backend } };
    const made = await client.create('/apis/networking.k8s.io/v1/namespaces/default/ingresses', ingress);
    t.match(made.json.spec, { ingressClassName: 'edge' });
    await client.patch(`${claims}/c/status`, { status: { phase: 'Bound' } });
    const grow = () => client.patch(`${claims}/c`, { spec: { resources: { requests: { storage: '2Gi' } } } });
    t.match(refusal(await grow()), /the storageclass that provisions the pvc must support resize/u);
    await client.patch(`${classes.storage}/fast`, { allowVolumeExpansion: true });
    t.equal(refusal(await grow()), 'accepted');
  },
);

t.test('admission adds the overhead and node selector of a RuntimeClass to the pods that use it', async (t) => {
  const scheduling = { nodeSelector: { runtime: 'gvisor' }, tolerations: [{ key: 'gvisor', operator: 'Exists' }] };
  const overhead = { podFixed: { cpu: '250m' } };
  await client.create(classes.runtime, { metadata: { name: 'gvisor' }, handler: 'runsc', overhead, scheduling });
  const create = (spec: Readonly<Record<string, unknown>>) =>
    client.create(dry(pods), pod('p', { runtimeClassName: 'gvisor', ...spec }));
  t.match((await create({})).json.spec, { overhead: { cpu: '250m' }, nodeSelector: { runtime: 'gvisor' } });
  t.match(refusal(await create({ nodeSelector: { runtime: 'x' } })), /conflict: runtimeClass.scheduling.nodeSelector/u);
  t.match(refusal(await create({ runtimeClassName: 'none' })), /RuntimeClass "none" not found/u);
});

t.test('the pod overhead of a RuntimeClass does not count against the maximum of a LimitRange', async (t) => {
  const path = '/api/v1/namespaces/sandboxed';
  const overhead = { podFixed: { cpu: '250m' } };
  await client.create(classes.runtime, { metadata: { name: 'heavy' }, handler: 'heavy', overhead });
  await client.create('/api/v1/namespaces', { metadata: { name: 'sandboxed' } });
  const limits = [{ type: 'Pod', max: { cpu: '1' } }];
  await client.create(`${path}/limitranges`, { metadata: { name: 'l' }, spec: { limits } });
  const containers = [{ name: 'main', image: 'none', resources: { limits: { cpu: '1' } } }];
  t.equal(
    refusal(await client.create(`${path}/pods`, pod('p', { runtimeClassName: 'heavy', containers }))),
    'accepted',
  );
});

t.test(
  "a new node gets the not-ready taint, and a pod bound to the node gets the node's zone and region labels",
  async (t) => {
    const labels = { 'topology.kubernetes.io/zone': 'z1', 'topology.kubernetes.io/region': 'r1' };
    const node = await client.create('/api/v1/nodes', { metadata: { name: 'n1', labels } });
    t.match(node.json.spec, { taints: [{ key: 'node.kubernetes.io/not-ready', effect: 'NoSchedule' }] });
    await client.create(pods, pod('bound'));
    await client.create(`${pods}/bound/binding`, { metadata: { name: 'bound' }, target: { kind: 'Node', name: 'n1' } });
    t.match((await client.get(`${pods}/bound`)).json.metadata.labels, { app: 'bound', ...labels });
  },
);

t.test('the admission plugins run in the same order as in Kubernetes', async (t) => {
  const { code, json } = await client.create('/api/v1/namespaces', {
    metadata: { name: 'strict', labels: { 'pod-security.kubernetes.io/enforce': 'baseline' } },
  });
  t.equal(code, 201, json.message);
  const at = '/api/v1/namespaces/strict';
  await client.create(`${at}/limitranges`, {
    metadata: { name: 'l' },
    spec: { limits: [{ type: 'Container', max: { cpu: '1' } }] },
  });
  await client.create(`${at}/resourcequotas`, { metadata: { name: 'q' }, spec: { hard: { pods: '0' } } });
  // Only a pod's first violation is reported, so removing the violations one at a time reveals the plugin order:
  // mutating plugins first, then validating plugins.
  const faults = [
    [{ serviceAccountName: 'ghost' }, /serviceaccount "ghost" not found/u],
    [{ priorityClassName: 'ghost' }, /no PriorityClass/u],
    [{ runtimeClassName: 'ghost' }, /RuntimeClass "ghost" not found/u],
    [{ containers: [{ name: 'a', image: 'a', resources: { limits: { cpu: '2' } } }] }, /maximum cpu usage/u],
    [{ hostPID: true }, /violates PodSecurity/u],
    [{}, /quota: q/u],
  ] as const;
  for (const [index, [, told]] of faults.entries()) {
    const spec = Object.fromEntries(faults.slice(index).flatMap(([fault]) => Object.entries(fault)));
    t.match(refusal(await client.create(dry(`${at}/pods`), pod('p', spec))), told);
  }
});

t.test('a pod keeps its priority and preemptionPolicy when an update omits them', async (t) => {
  await client.create(pods, pod('again'));
  const { json } = await client.get(`${pods}/again`);
  const body = { ...json, spec: { ...json.spec, priority: undefined, preemptionPolicy: undefined } };
  const sent = await client.send(`${pods}/again`, { method: 'PUT', body });
  t.strictSame(sent.json.spec, json.spec);
});

t.test(
  'the enforce-mountable-secrets annotation of a ServiceAccount treats "True", "1" and "t" as true, and "yes" as false',
  async (t) => {
    const volumes = [{ name: 'stolen', secret: { secretName: 'stolen' } }];
    for (const [index, [word, code]] of Object.entries({ True: 403, 1: 403, t: 403, false: 201, yes: 201 }).entries()) {
      const metadata = { name: `spelt-${index}`, annotations: { 'kubernetes.io/enforce-mountable-secrets': word } };
      await client.create('/api/v1/namespaces/default/serviceaccounts', { metadata });
      t.has(await client.create(dry(pods), pod('p', { serviceAccountName: metadata.name, volumes })), { code }, word);
    }
  },
);

t.test(
  'adding an ephemeral container does not recheck the rest of the pod for mountable Secrets, but requires the ServiceAccount to exist',
  async (t) => {
    const accounts = '/api/v1/namespaces/default/serviceaccounts';
    const volumes = [{ name: 'early', secret: { secretName: 'early' } }];
    await client.create(accounts, { metadata: { name: 'late' } });
    await client.create(pods, pod('debugged', { serviceAccountName: 'late', volumes }));
    const annotations = { 'kubernetes.io/enforce-mountable-secrets': 'true' };
    await client.patch(`${accounts}/late`, { metadata: { annotations } });
    const spec = { ephemeralContainers: [{ name: 'debug', image: 'none' }] };
    const debug = async () => refusal(await client.patch(dry(`${pods}/debugged/ephemeralcontainers`), { spec }));
    t.equal(await debug(), 'accepted');
    await client.send(`${accounts}/late`, { method: 'DELETE' });
    t.match(await debug(), /^403 .*serviceaccount "late" not found/u);
  },
);

t.test('admission rejects a mirror pod that references a Secret or a service account token', async (t) => {
  const projected = (source: object) => ({ volumes: [{ name: 'v', projected: { sources: [source] } }] });
  for (const spec of [
    { imagePullSecrets: [{ name: 's' }] },
    { containers: [{ name: 'a', image: 'a', envFrom: [{ secretRef: { name: 's' } }] }] },
    projected({ secret: { name: 's' } }),
    projected({ serviceAccountToken: { path: 't' } }),
  ]) {
    const metadata = { name: 'm', annotations: { 'kubernetes.io/config.mirror': 'x' } };
    const mirror = { ...pod('m', { nodeName: 'n1', ...spec }), metadata };
    t.match(refusal(await client.create(dry(pods), mirror)), /^403 .*a mirror pod may not/u);
  }
});

t.test(
  'a pod update, status update or binding cannot add the mirror pod annotation or an AppArmor annotation',
  async (t) => {
    await client.create(pods, pod('real'));
    for (const key of ['kubernetes.io/config.mirror', 'container.apparmor.security.beta.kubernetes.io/main']) {
      const metadata = { name: 'real', annotations: { [key]: 'unconfined' } };
      t.match(refusal(await client.patch(`${pods}/real`, { metadata })), /^422 .*may not add/u);
      t.match(refusal(await client.patch(`${pods}/real/status`, { metadata })), /^422 .*may not add/u);
      t.match(
        refusal(await client.create(`${pods}/real/binding`, { metadata, target: { name: 'n1' } })),
        /^400 .*may not add/u,
      );
    }
  },
);

t.test(
  'the finalizers of a terminating PersistentVolumeClaim can be removed even if it violates a newer LimitRange',
  async (t) => {
    const at = '/api/v1/namespaces/late';
    await client.create('/api/v1/namespaces', { metadata: { name: 'late' } });
    const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '5Gi' } } };
    await client.create(`${at}/persistentvolumeclaims`, { metadata: { name: 'c' }, spec });
    const limits = [{ type: 'PersistentVolumeClaim', max: { storage: '1Gi' } }];
    await client.create(`${at}/limitranges`, { metadata: { name: 'l' }, spec: { limits } });
    await client.remove(`${at}/persistentvolumeclaims/c`);
    t.equal(
      refusal(await client.patch(`${at}/persistentvolumeclaims/c`, { metadata: { finalizers: null } })),
      'accepted',
    );
  },
);

t.test('a Namespace update or status update cannot change the kubernetes.io/metadata.name label', async (t) => {
  const labels = { 'kubernetes.io/metadata.name': 'kube-system' };
  for (const part of ['', '/status']) {
    const { json } = await client.patch(`/api/v1/namespaces/default${part}`, { metadata: { labels } });
    t.strictSame(json.metadata.labels, { 'kubernetes.io/metadata.name': 'default' });
  }
});

t.test(
  'with token signing configured, pods get a service account token volume, and are rejected if the ServiceAccount is missing',
  async (t) => {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const signingKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
    const issuers = ['https://kubernetes.default.svc'] as const;
    const server = await cluster.another({ serviceAccounts: { issuers, keys: [signingKey], signingKey } });
    const own = cluster.client(cluster.admin, server);
    await own.create('/api/v1/namespaces', { metadata: { name: 'bare' } });
    for (const namespace of ['default', 'kube-system']) {
      await own.create(`/api/v1/namespaces/${namespace}/serviceaccounts`, { metadata: { name: 'default' } });
    }
    const mountPath = '/var/run/secrets/kubernetes.io/serviceaccount';
    const { json } = await own.create(dry(pods), pod('p'));
    t.match(json.spec, {
      containers: [{ volumeMounts: [{ name: /^kube-api-access-/u, readOnly: true, mountPath }] }],
      volumes: [
        { projected: { sources: [{ serviceAccountToken: { path: 'token', expirationSeconds: 3607 } }, {}, {}] } },
      ],
    });
    const without = await own.create(dry(pods), pod('p', { automountServiceAccountToken: false }));
    t.notMatch(without.json.spec, { volumes: [] });
    const mounted = { name: 'main', image: 'none', volumeMounts: [{ name: 'mine', mountPath }] };
    const covered = await own.create(
      dry(pods),
      pod('p', { containers: [mounted], volumes: [{ name: 'mine', emptyDir: {} }] }),
    );
    t.match(covered.json.spec, { volumes: [{ name: 'mine' }] });
    const refused = await own.create('/api/v1/namespaces/bare/pods', pod('p'));
    t.match(refusal(refused), /error looking up service account bare\/default: serviceaccount "default" not found/u);
  },
);

t.test(
  'admission plugins can be enabled and disabled by name, and an unknown name is rejected at startup',
  async (t) => {
    const server = await cluster.another({
      admissionPlugins: { enabled: ['OwnerReferencesPermissionEnforcement'], disabled: ['Priority', 'ServiceAccount'] },
    });
    const { json } = await cluster
      .client(cluster.admin, server)
      .create(dry(pods), pod('p', { serviceAccountName: 'ghost' }));
    t.match(json.spec, { serviceAccountName: 'ghost' });
    t.notMatch(json.spec, { priority: 0 });
    await t.rejects(cluster.another({ admissionPlugins: { enabled: ['Nothing'], disabled: [] } }), {
      code: 'INVALID_OPTIONS',
      message: /admission plugin "Nothing" is unknown/u,
    });
  },
);

t.test("writing an Ingress that Flotilla's ingress controller will block returns a warning", async (t) => {
  await client.create(classes.ingress, {
    metadata: { name: 'ours', annotations: { 'flotilla.dev/also-serves': 'haproxy' } },
    spec: { controller: 'flotilla.dev/ingress-controller' },
  });
  const path = '/apis/networking.k8s.io/v1/namespaces/default/ingresses';
  const key = 'haproxy.org/auth-type';
  const created = await client.create(path, {
    metadata: { name: 'guarded', annotations: { [key]: 'basic-auth' } },
    spec: { ingressClassName: 'ours', defaultBackend: { service: { name: 's', port: { number: 80 } } } },
  });
  t.match(created.headers['warning'], /default\/guarded is blocked.*haproxy.org\/auth-type.*Traefik/u);
  const warningFor = async (patch: object) => (await client.patch(dry(`${path}/guarded`), patch)).headers['warning'];
  t.match(await warningFor({ spec: { ingressClassName: 'haproxy' } }), key);
  t.equal(await warningFor({ spec: { ingressClassName: 'theirs' } }), undefined);
  t.equal(await warningFor({ metadata: { annotations: { 'flotilla.dev/ignore-annotations': key } } }), undefined);
});
