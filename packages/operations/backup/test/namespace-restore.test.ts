/** Tests the decisions of a namespace's restore, and how it writes objects to the in-memory API server. */
import { type PersistentVolume, type PersistentVolumeClaim, awaitsData, isBeingRestored } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import t from 'tap';
import type { Backup } from '../dist/repository/catalog.js';
import { type DataFacts, chooseDataSource, prepareClaim } from '../dist/restore/data-plan.js';
import { type AnyObject, buildManifest, describeObject } from '../dist/restore/manifests.js';
import { isWorthRestoring, planObjects } from '../dist/restore/object-plan.js';
import { discoverKinds, readCurrent, writeObjects } from '../dist/restore/objects.js';
import { defuseStep, moveObject } from '../dist/restore/rehearsal.js';
import { createContext } from './support/context.ts';

/** @param title such as `batch/v1 Job migrate` */
function object(title: string, fields: object = {}, owner?: AnyObject): AnyObject {
  const [apiVersion = '', kind = '', name = ''] = title.split(' ');
  const ownerReferences = owner && [
    {
      apiVersion: owner.apiVersion,
      kind: owner.kind,
      name: owner.metadata.name,
      uid: owner.metadata.uid ?? '',
      controller: true,
    },
  ];
  return { apiVersion, kind, metadata: { namespace: 'default', name, uid: `old-${name}`, ownerReferences }, ...fields };
}

const plan = (saved: readonly AnyObject[], live: readonly AnyObject[] = [], { overwrites = false } = {}) =>
  planObjects(saved.filter(isWorthRestoring), {
    live: new Map(live.map((one) => [describeObject(one), one])),
    overwrites,
  });
const summarize = (...args: Parameters<typeof plan>): string =>
  plan(...args)
    .map(({ action, saved }) => `${action} ${saved.metadata.name}`)
    .join(', ');

const labels = { 'batch.kubernetes.io/controller-uid': 'old' };
const jobSpec = {
  selector: { matchLabels: labels },
  template: { metadata: { labels }, spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] } },
};
const finished = {
  startTime: '2026-06-01T12:00:00Z',
  completionTime: '2026-06-01T12:00:01Z',
  conditions: ['SuccessCriteriaMet', 'Complete'].map((type) => ({ type, status: 'True' })),
};

t.test('a namespace is restored with claims first and dependents before owners, and nothing runs twice', async (t) => {
  const web = object('apps/v1 Deployment web');
  const set = object('apps/v1 ReplicaSet web-1', {}, web);
  const cron = object('batch/v1 CronJob cron');
  const secret = object('v1 Secret password', {}, web);
  const saved = [object('v1 ResourceQuota quota'), web, set, secret, object('v1 PersistentVolumeClaim data')];
  t.equal(summarize(saved), 'create data, create password, create quota, create web-1, create web');
  t.equal(summarize([web, set, secret], [web]), 'create password, skip web-1, keep web');
  t.equal(summarize([object('v1 Pod p', {}, set), object('v1 Event e')]), '');
  t.equal(summarize([object('v1 Pod once', { spec: { restartPolicy: 'Never' } })]), 'skip once');
  t.equal(summarize([object('v1 Pod bare', { spec: { restartPolicy: 'Always' } })]), 'create bare');
  t.equal(summarize([object('batch/v1 Job active', {}, cron)]), 'skip active');
  t.equal(summarize([object('v1 Service s', { spec: { selector: {} } }), object('v1 Endpoints s')]), 'create s');
  t.equal(plan([object('apps/v1 Deployment web', {}, set), set]).length, 2, 'a cycle of owners ends');
  for (const status of [finished, {}]) {
    const [step] = plan([object('batch/v1 Job j', { spec: jobSpec, status })]);
    t.match(step && buildManifest(step.saved), { spec: { suspend: true } });
  }
});

t.test(
  'an unfinished Job comes back suspended unless it runs a Compose service, and the plan says which',
  async (t) => {
    const service = (name: string, spec: object = {}) =>
      object(`compose.flotilla.dev/v1 StackService ${name}`, { spec });
    const dependsOn = [
      { service: 'migrate', condition: 'completed' },
      { service: 'db', condition: 'healthy' },
    ];
    const cases = [
      [object('example.com/v1 Workflow flow'), true],
      [service('batch', { mode: 'replicated-job' }), true],
      [service('run', { oneOff: {} }), true],
      [service('migrate'), true],
      [service('db'), false],
    ] as const;
    for (const [owner, suspend] of cases) {
      const [step] = plan([object('batch/v1 Job j', { spec: jobSpec }, owner), owner, service('web', { dependsOn })]);
      t.hasStrict(step && buildManifest(step.saved), { spec: { suspend } }, owner.metadata.name);
      t.match(step?.note, suspend ? /spec.suspend/ : /starts again/);
    }
  },
);

t.test('an existing object is reverted only on request, and never at the cost of data', async (t) => {
  const cases = [
    ['apps/v1 Deployment x', 'Retain', 'overwrite x'],
    ['apps/v1 StatefulSet x', 'Retain', 'overwrite x'],
    ['apps/v1 StatefulSet x', 'Delete', 'keep x'],
    ['v1 PersistentVolumeClaim x', 'Retain', 'keep x'],
  ] as const;
  for (const [title, whenScaled, expected] of cases) {
    const sized = (replicas: number) => [
      object(title, { spec: { replicas, persistentVolumeClaimRetentionPolicy: { whenScaled } } }),
    ];
    t.equal(summarize(sized(1), sized(2)), 'keep x');
    t.equal(summarize(sized(1), sized(2), { overwrites: true }), expected);
  }
});

t.test('a restored claim awaits its data unless it is excluded, and never gets the files of a namesake', async (t) => {
  const claim = object('v1 PersistentVolumeClaim db', { spec: { volumeName: 'pv' } }) as PersistentVolumeClaim;
  const backup = (uid: string) =>
    ({
      id: uid,
      takenMs: 0,
      sizeBytes: 1,
      subject: { kind: 'claim', namespace: 'default', name: 'db', uid },
    }) as Backup;
  const volume = (policy: string, uid: string, annotations = {}) =>
    ({
      metadata: { name: 'pv', annotations },
      spec: { persistentVolumeReclaimPolicy: policy, claimRef: { uid } },
    }) as PersistentVolume;
  const [own, other] = [backup('old-db'), backup('other')];
  const cases: readonly (readonly [Partial<DataFacts>, string])[] = [
    [{}, 'backups'],
    [{ backups: [] }, 'none'],
    [{ backups: [{ ...own, outcome: 'changed' }], isChosen: true }, 'none'],
    [{ backups: [{ ...own, outcome: 'changed', isAccepted: true }] }, 'backups'],
    [{ backups: [other, own] }, 'none'],
    [{ backups: [other, own], isChosen: true }, 'backups'],
    [
      {
        backups: [other, { ...own, origin: 'other' }],
        savedVolume: volume('Delete', 'old-db', { 'flotilla.dev/origin-claim': 'other' }),
      },
      'backups',
    ],
    [{ backups: [other], isChosen: true }, 'none'],
    [{ liveVolume: volume('Retain', 'old-db') }, 'volume'],
    [{ liveVolume: volume('Retain', 'other') }, 'backups'],
    [{ liveVolume: volume('Delete', 'old-db') }, 'backups'],
    [{ savedVolume: volume('Delete', 'old-db', { 'flotilla.dev/backup-policy': 'exclude' }) }, 'empty'],
  ];
  for (const [facts, type] of cases) {
    const source = chooseDataSource(claim, {
      savedVolume: undefined,
      liveVolume: undefined,
      backups: [own],
      isChosen: false,
      ...facts,
    });
    t.strictSame([source.type, awaitsData(prepareClaim(claim, source, undefined))], [type, type !== 'empty']);
  }
});

const openCluster = () => discoverKinds({ ...createContext(), api: createMemoryServer().client() });

t.test('repeating a restore that failed halfway rewrites the owners, and leaves a finished Job finished', async (t) => {
  const context = await openCluster();
  const owner = object('v1 ConfigMap owner');
  const job = object('batch/v1 Job migrate', { spec: jobSpec, status: finished }, owner);
  const orphan = object('v1 Secret orphan', {}, object('v1 ConfigMap gone'));
  const invalid = object('v1 ConfigMap owner', { data: { '/': '' } });
  t.match(await writeObjects(context, plan([invalid, job, orphan])), [/^configmap\/owner could not be restored/]);
  t.match(await readCurrent(context, job), { spec: { suspend: true } });
  t.notOk((await readCurrent(context, orphan))?.metadata.ownerReferences?.length);

  t.strictSame(await writeObjects(context, plan([owner, job], [job])), []);
  const [restored, uid] = [await readCurrent(context, job), (await readCurrent(context, owner))?.metadata.uid];
  t.hasStrict(restored, { metadata: { ownerReferences: [{ uid }] }, spec: { suspend: false }, status: finished });
  t.equal(restored && isBeingRestored(restored), false);
});

t.test('no workload is restored without its claims, and no owner without its dependents', async (t) => {
  const context = await openCluster();
  const job = object('batch/v1 Job j', { spec: jobSpec });
  const invalid = object('v1 PersistentVolumeClaim invalid', { spec: {} });
  await t.rejects(writeObjects(context, plan([job, invalid])), { code: 'RESTORE_INCOMPLETE' });
  t.match(await writeObjects(context, plan([job, object('example.com/v1 Thing t', {}, job)])), [
    /does not serve this kind/,
    /an object that it owns has failed/,
  ]);
  t.equal(await readCurrent(context, job), undefined);
});

t.test('a namespace that was created again gets the restrictions of the backup', async (t) => {
  const context = await openCluster();
  const namespace = (uid: string, labels: Record<string, string>): AnyObject => ({
    apiVersion: 'v1',
    kind: 'Namespace',
    metadata: { name: 'shop', uid, labels },
  });
  const enforce = { 'pod-security.kubernetes.io/enforce': 'baseline' };
  const [saved, live] = [namespace('old', { ...enforce, team: 'a' }), namespace('new', { team: 'b' })];
  await writeObjects(context, plan([live]));
  t.strictSame(await writeObjects(context, plan([saved], [live])), []);
  t.has((await readCurrent(context, saved))?.metadata.labels, { ...enforce, team: 'b' });
});

t.test("a copy of a namespace takes neither the original's traffic nor its files", async (t) => {
  const copy = (title: string, fields: object = {}) =>
    defuseStep({ action: 'create', saved: moveObject(object(title, fields), { from: 'default', to: 'drill' }) });
  for (const [title, fields] of [
    ['networking.k8s.io/v1 Ingress web', {}],
    ['v1 Secret release', { type: 'helm.sh/release.v1' }],
    ['apps/v1 Deployment web', { spec: { template: { spec: { volumes: [{ hostPath: { path: '/srv' } }] } } } }],
  ] as const)
    t.equal(copy(title, fields).action, 'skip', title);
  const spec = { type: 'LoadBalancer', clusterIP: '10.96.0.9', ports: [{ port: 80, nodePort: 30_000 }] };
  t.equal(JSON.stringify(copy('v1 Service web', { spec }).saved.spec), '{"type":"ClusterIP","ports":[{"port":80}]}');
  t.hasStrict(copy('batch/v1 CronJob mail').saved, { metadata: { namespace: 'drill' }, spec: { suspend: true } });
  const subjects = [{ namespace: 'default' }, { namespace: 'ci' }];
  t.hasStrict(copy('rbac.authorization.k8s.io/v1 RoleBinding b', { subjects }).saved, {
    subjects: [{ namespace: 'drill' }, { namespace: 'ci' }],
  });
});
