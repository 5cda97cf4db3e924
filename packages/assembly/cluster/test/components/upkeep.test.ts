/**
 * Tests the background maintenance code: reconciling the cluster's own API objects, watching add-on settings, reporting
 * network problems, and rotating logs.
 */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { addonSettings, configMaps, networkReport, nodes } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { apiError, createReadyNode, mergePatch } from '@flotilla/api-client/test/support/objects';
import { createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, createRecordingLogger } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { addonWatch, isAddonOff } from '../../dist/components/addon-watch.js';
import { logRotation } from '../../dist/components/log-rotation.js';
import { startNetworkReport } from '@flotilla/network';
import { addonRights } from '../../dist/objects/addon-rights.js';
import {
  defaultStorageClass,
  ensureObject,
  groupSubject,
  keepObjects,
  keepReconciled,
} from '../../dist/objects/index.js';
import { defaultIngressClass, ingressRights } from '../../dist/objects/ingress-class.js';
import { componentContext } from '../support/bench.ts';

const metadata = { namespace: 'default', name: 'own' };

void t.test(
  'ensureObject patches an object only if a desired field differs, and recreates it only if an immutable field differs',
  async (t) => {
    const server = createMemoryServer();
    const [api, verbs] = [server.client(), [] as string[]];
    server.intercept = ({ verb }) => void verbs.push(verb);
    for (const [finalizers, more, expected] of [
      [['a/a', 'a/b'], { isEditable: true }, 'get patch'],
      [['a/a', 'a/b'], {}, 'get'],
      [['a/a', 'a/c'], { isEditable: true }, 'get'],
      [['a/a', 'a/c'], {}, 'get patch'],
      [['a/a'], {}, 'get patch'],
      [[], {}, 'get patch'],
    ] as const) {
      await ensureObject(api, { type: configMaps, object: { metadata: { ...metadata, finalizers } }, ...more });
      t.equal(verbs.splice(0).join(' '), expected);
    }
    const replace = (value: string) =>
      ensureObject(api, { type: configMaps, object: { metadata, data: { value } }, immutable: { data: { value } } });
    await replace('1');
    t.equal(verbs.join(' '), 'get create delete patch');
    server.intercept = ({ verb }) => (verb === 'create' ? Promise.reject(apiError(403, 'Forbidden')) : undefined);
    await t.rejects(replace('2'), { message: 'Forbidden' });
    t.strictSame((await api.resource(configMaps).get(metadata)).data, { value: '1' });
    server.intercept = () => Promise.reject(new Error('denied'));
    const problems: unknown[] = [];
    await (
      await keepObjects(
        [{ type: configMaps, object: { metadata } }],
        componentContext(api, { onProblem: (one) => void problems.push(one) }),
      )
    ).close();
    t.strictSame(problems, ["the ConfigMap own can't be written: denied"]);
  },
);

void t.test(
  'keepReconciled retries failures with a backoff of up to 8 s, and reconciles again a minute after a success',
  async (t) => {
    const [clock, times] = [createManualClock(), [] as number[]];
    const running = await keepReconciled(
      () => (times.push(clock.monotonicMs()) === 8 ? Promise.resolve() : Promise.reject(new Error('x'))),
      componentContext(undefined, { clock }),
    );
    await clock.advance(84_000);
    await running.close();
    t.strictSame(times, [0, 250, 750, 1_750, 3_750, 7_750, 15_750, 23_750, 83_750, 84_000]);
  },
);

void t.test(
  "addonRights lets an add-on's controller join only its own leader election, and adds the add-on's resource to the view and edit roles",
  async (t) => {
    const apiGroup = 'rbac.authorization.k8s.io';
    const [subjects, leases, inKubeSystem] = [
      [{ apiGroup, kind: 'User', name: 'c' }],
      { apiGroups: ['coordination.k8s.io'], resources: ['leases'] },
      { namespace: 'kube-system', name: 'c' },
    ];
    const aggregated = (role: string, verbs: string) => ({
      metadata: { name: `c:${role}`, labels: { [`${apiGroup}/aggregate-to-${role}`]: 'true' } },
      rules: [{ verbs: verbs.split(' '), apiGroups: ['g'], resources: ['things'] }],
    });
    const rights = { name: 'c', electionName: 'e', controllerRules: [{ verbs: ['own'] }] };
    t.strictSame(
      addonRights({ ...rights, kind: { group: 'g', plural: 'things' } }).map(({ object }) => object),
      [
        {
          metadata: { name: 'c' },
          rules: [
            { verbs: ['own'] },
            { verbs: ['get', 'lease'], nonResourceURLs: ['/flotilla/elections'] },
            { verbs: ['campaign'], nonResourceURLs: ['/flotilla/elections/e'] },
          ],
        },
        { metadata: { name: 'c' }, roleRef: { apiGroup, kind: 'ClusterRole', name: 'c' }, subjects },
        {
          metadata: inKubeSystem,
          rules: [
            { verbs: ['create'], ...leases },
            { verbs: ['get', 'update'], ...leases, resourceNames: ['e'] },
          ],
        },
        { metadata: inKubeSystem, roleRef: { apiGroup, kind: 'Role', name: 'c' }, subjects },
        aggregated('view', 'get list watch'),
        aggregated('edit', 'create update patch delete deletecollection'),
      ],
    );
    t.equal(addonRights(rights).length, 4);
    t.strictSame(groupSubject('g'), { apiGroup, kind: 'Group', name: 'g' });
    t.hasStrict(defaultStorageClass, {
      isEditable: true,
      object: {
        metadata: { name: 'standard', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
        reclaimPolicy: 'Delete',
        volumeBindingMode: 'WaitForFirstConsumer',
        allowVolumeExpansion: true,
      },
    });
    t.hasStrict(defaultIngressClass, {
      isEditable: true,
      object: {
        metadata: { name: 'flotilla', annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } },
        spec: { controller: 'flotilla.dev/ingress-controller' },
      },
    });
  },
);

void t.test('addonWatch reports the add-on settings once at startup and again after each change', async (t) => {
  const [api, clock, seen] = [createMemoryServer().client(), createManualClock(), [] as boolean[]];
  const maps = api.resource(configMaps);
  const watch = await addonWatch.start({}, componentContext(api));
  watch.followAddons?.((isEnabled) => void seen.push(isEnabled({ name: 'x', isOffByDefault: true })));
  await until(() => seen.length);
  await maps.create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { ...addonSettings, name: 'other' } });
  await maps.create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: addonSettings, data: { x: 'enabled' } });
  t.strictSame([await isAddonOff(api, 'x'), await isAddonOff(api, 'y')], [false, true]);
  await clock.advance(0);
  await maps.delete(addonSettings);
  await clock.advance(0);
  await watch.close?.();
  t.strictSame(seen, [false, true, false]);
});

void t.test(
  'startNetworkReport annotates the Node with the current network problem, and logs a failed update only once',
  async (t) => {
    const [server, clock, logger] = [createMemoryServer(), createManualClock(), createRecordingLogger()];
    const [client, key] = [server.client(), 'flotilla.dev/proxy-problem'];
    const noted = () =>
      clock
        .advance(1_000)
        .then(async () => (await client.resource(nodes).get({ name: 'n' })).metadata.annotations?.[key]);
    await createReadyNode(client, 'n');
    await client.resource(nodes).patch({ name: 'n' }, mergePatch({ metadata: { annotations: { [key]: 'old' } } }));
    const report = startNetworkReport({ client, nodeName: 'n', annotation: networkReport.proxy, clock, logger });
    t.equal(await noted(), undefined);
    for (const problem of ['first', 'second']) report.set(problem);
    t.equal(await noted(), 'second');
    server.intercept = ({ verb }) => (verb === 'patch' ? Promise.reject(new Error('down')) : undefined);
    for (const problem of [undefined, 'third', 'third']) {
      report.set(problem);
      t.equal(await noted(), 'second');
    }
    t.equal(clock.pending, 1);
    server.intercept = () => undefined;
    t.equal(await noted(), 'third');
    t.strictSame(
      [logger.lines, clock.pending],
      [[['warn', 'failed to note a problem on the Node', { problem: 'third', reason: 'down' }]], 0],
    );
    await report.close();
  },
);

void t.test('logRotation rotates log files above the size limit every 30 s, and keeps two rotated files', async (t) => {
  const [directory, clock, logger] = [
    createDirectory(t, { 'a.log': 'first', 'b.log': 'four', 'c.txt': 'no log' }),
    createManualClock(),
    createRecordingLogger(),
  ];
  const context = componentContext(undefined, { clock, logger: () => logger });
  const rotation = await logRotation.start({ directory, maxBytes: 4 }, context);
  for (const content of ['second', 'third']) {
    await until(() => clock.pending);
    writeFileSync(join(directory, 'a.log'), content);
    await clock.advance(30_000);
  }
  await rotation.close?.();
  t.strictSame(
    readdirSync(directory).map((name) => `${name}=${readFileSync(join(directory, name), 'utf8')}`),
    ['a.log=', 'a.log.1=third', 'a.log.2=second', 'b.log=four', 'c.txt=no log'],
  );
  const failing = await logRotation.start({ directory: '/none', maxBytes: 4 }, context);
  await until(() => logger.lines.length > 0);
  await failing.close?.();
  t.match(logger.lines, [['warn', 'failed to rotate a log', { reason: /ENOENT/ }]]);
});

void t.test(
  "the ingress controller may write only Ingress statuses, Events and kube-system's ConfigMaps",
  async (t) => {
    const rules = ingressRights.flatMap(({ object }) =>
      ((object['rules'] ?? []) as Record<string, string[]>[]).map((rule) =>
        [object.metadata.namespace ?? '*', ...Object.values(rule)].join(' | '),
      ),
    );
    t.strictSame(rules, [
      '* | list,watch |  | namespaces,nodes,pods,secrets,services',
      '* | list,watch | discovery.k8s.io | endpointslices',
      '* | list,watch | networking.k8s.io | ingresses,ingressclasses,servicecidrs',
      '* | update | networking.k8s.io | ingresses/status',
      '* | create,patch,update | ,events.k8s.io | events',
      'kube-system | create,delete,list,update,watch |  | configmaps',
    ]);
    const named = { apiGroup: 'rbac.authorization.k8s.io', name: 'flotilla:ingress-controller' };
    t.hasStrict(ingressRights.at(-1)?.object, {
      roleRef: { ...named, kind: 'Role' },
      subjects: [{ ...named, kind: 'User' }],
    });
  },
);
