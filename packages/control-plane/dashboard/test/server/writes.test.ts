/** Tests the requests that the dashboard sends to change the cluster. */
import type { CronJob, Deployment, Job, Node, Pod } from '@flotilla/api';
import t from 'tap';
import { overlapWarning } from '../../dist/objects/consequences.js';
import { checkDraft, formatYaml, mergeDraft, rebaseDraft } from '../../dist/server/drafts.js';
import { useOutage } from '../../dist/server/use-outage.js';
import {
  drainNode,
  deleteObject,
  replaceObject,
  restartWorkload,
  rollBack,
  runNow,
  scaleWorkload,
} from '../../dist/server/writes.js';
import { type Sent, discoverKinds, openBrowser, refusal } from '../support/browser.ts';
import { controlledBy, object, pod } from '../support/objects.ts';

await discoverKinds(t);

const manager = '?fieldManager=flotilla-dashboard';
const path = '/apis/apps/v1/namespaces/shop/deployments/web';
const cause = 'kubernetes.io/change-cause';
const web = object<Deployment>('Deployment', { metadata: { uid: 'u1', annotations: { team: 'a', [cause]: 'new' } } });
const summarize = ({ method, path, headers, body }: Sent): readonly unknown[] => [
  method,
  path,
  headers?.['content-type'],
  JSON.parse(body ?? ''),
];

void t.test("the dashboard's scale, rollback and delete actions send the same requests as kubectl", async (t) => {
  const { requests } = openBrowser(t);
  const template = { metadata: { labels: { app: 'web' } }, spec: { containers: [] } };
  await scaleWorkload(web, 0);
  await rollBack(web, {
    number: 1,
    template,
    source: object<never>('ReplicaSet', { metadata: { annotations: { [cause]: 'old' } } }),
  });
  await rollBack(web, { number: 1, template, source: object<never>('ReplicaSet') });
  await deleteObject(web);
  const rollback = (value: object) => [
    'PATCH',
    path + manager,
    'application/json-patch+json',
    [
      { op: 'replace', path: '/spec/template', value: template },
      { op: 'add', path: '/metadata/annotations', value },
    ],
  ];
  t.strictSame(requests.map(summarize), [
    ['PATCH', `${path}/scale${manager}`, 'application/merge-patch+json', { spec: { replicas: 0 } }],
    rollback({ team: 'a', [cause]: 'old' }),
    rollback({ team: 'a' }),
    ['DELETE', path + manager, 'application/json', { propagationPolicy: 'Background', preconditions: { uid: 'u1' } }],
  ]);
});

void t.test("runNow creates a Job from the CronJob's template, with the CronJob as its owner", async (t) => {
  const { requests } = openBrowser(t);
  const jobTemplate = { metadata: { labels: { app: 'web' }, annotations: { team: 'a' } }, spec: { backoffLimit: 1 } };
  await runNow(object<CronJob>('CronJob', { metadata: { uid: 'u1' }, spec: { jobTemplate } }));
  const metadata = {
    generateName: 'web-manual-',
    labels: { app: 'web' },
    annotations: { 'cronjob.kubernetes.io/instantiate': 'manual', team: 'a' },
    ownerReferences: [{ apiVersion: 'batch/v1', kind: 'CronJob', name: 'web', uid: 'u1', controller: true }],
  };
  const job = { apiVersion: 'batch/v1', kind: 'Job', metadata, spec: { backoffLimit: 1 } };
  t.strictSame(requests.map(summarize), [
    ['POST', `/apis/batch/v1/namespaces/shop/jobs${manager}`, 'application/json', job],
  ]);
});

void t.test("overlapWarning names the CronJob's unfinished Jobs before a manual run", async (t) => {
  const job = (name: string, owner: string, type = 'Suspended') =>
    object<Job>('Job', {
      metadata: { name, ...controlledBy(owner) },
      status: { conditions: [{ type, status: 'True' }] },
    });
  const cronJob = object<CronJob>('CronJob', { metadata: { uid: 'u1' } });
  const others = [job('done', 'u1', 'Complete'), job('failed', 'u1', 'Failed'), job('foreign', 'u2')];
  t.equal(overlapWarning(cronJob, others), undefined);
  t.match(
    overlapWarning(cronJob, [...others, job('a', 'u1'), job('b', 'u1')]),
    /^The new Job will overlap with a, b: /,
  );
});

void t.test('restartWorkload sets the restartedAt annotation on the pod template', async (t) => {
  const { requests } = openBrowser(t);
  await restartWorkload(web);
  const annotations = { 'kubectl.kubernetes.io/restartedAt': /^\d{4}-.*Z$/ };
  t.match(requests.map(summarize), [
    ['PATCH', path + manager, 'merge-patch', { spec: { template: { metadata: { annotations } } } }],
  ]);
});

void t.test(
  'a YAML draft is validated with a dry run and applied with an update, both with strict field validation',
  async (t) => {
    const answers = [
      Response.json(web),
      Response.json(web, { headers: { warning: '299 - "old", 299 - "odd"' } }),
      refusal(422, 'invalid'),
    ];
    const { requests, paths } = openBrowser(t, () => answers.shift() ?? web);
    const check = () => checkDraft({ text: 'kind: X', base: web }, web);
    t.strictSame(await check(), { tone: 'good', text: 'The server would accept this.', result: web });
    t.strictSame(await check(), {
      tone: 'waiting',
      text: 'The server would accept this. Warnings: "old", "odd"',
      result: web,
    });
    t.strictSame(await check(), { tone: 'bad', text: 'invalid' });
    await replaceObject(web, { yaml: 'kind: X', dryRun: false });
    const strict = `${path}${manager}&fieldValidation=Strict`;
    t.strictSame(paths().slice(2), [`${strict}&dryRun=All`, strict]);
    for (const sent of requests)
      t.hasStrict(sent, { method: 'PUT', headers: { 'content-type': 'application/yaml' }, body: 'kind: X' });
  },
);

void t.test('a conflict points to Merge, and a second merge keeps the conflicts of the first', async (t) => {
  const browser = openBrowser(t, ({ method }) => (method === 'PUT' ? refusal(409, 'raw') : {}));
  const at = (data: object) => object('ConfigMap', { data });
  const draft = { text: formatYaml(at({ a: 'own' })), base: at({ a: 'old' }) };
  t.match(await checkDraft(draft, at({ a: 'theirs' })), { text: /Choose Merge/, isConflict: true });
  const first = await mergeDraft(draft, at({ a: 'theirs' }));
  t.match(await mergeDraft(first ?? draft, at({ a: 'theirs', b: 'new' })), { text: /b: new/, conflicts: ['data.a'] });
  t.equal(browser.paths().at(-1), '/openapi/v3/api/v1');
});

void t.test('a server that answers but is not ready is an outage, and its notice has sentences', async (t) => {
  let status = 200;
  const browser = openBrowser(t, () => new Response('', { status }));
  let problem: string | undefined = undefined;
  const outage = await browser.mount(() => useOutage({ value: [], problem }));
  t.equal(outage.drawn, undefined);
  status = 500;
  await browser.advance(3_000);
  t.match(outage.drawn, 'no quorum');
  problem = 'connect ECONNREFUSED';
  await outage.redraw();
  t.match(outage.drawn, /^connect ECONNREFUSED\. This page/);
});

void t.test(
  "rebaseDraft updates a draft's resourceVersion after a status-only change, but not after any other change",
  async (t) => {
    const at = (kind: string, version: number, fields: object = {}) =>
      object(kind, {
        metadata: { resourceVersion: String(version), generation: version, managedFields: [version] },
        ...fields,
      });
    const draft = (version: number) => `metadata:\n  resourceVersion: "${version}"\n`;
    const rebased = (kind: string, change: object) =>
      rebaseDraft({ text: draft(1), base: at(kind, 1) }, at(kind, 2, change));
    t.equal(rebased('Pod', { status: { phase: 'Running' } }), draft(2));
    t.equal(rebased('Pod', { spec: { nodeName: 'a' } }), draft(1));
    for (const kind of ['ConfigMap', 'Unknown'])
      t.equal(rebased(kind, { status: {} }), draft(1), 'without the subresource, the status is written too');
  },
);

void t.test(
  'formatYaml sorts keys, does not fold long lines, and quotes strings that YAML 1.1 would misread',
  async (t) => {
    const long = 'word '.repeat(30).trim();
    t.equal(formatYaml({ b: 'yes', a: long }), `a: ${long}\nb: "yes"\n`);
  },
);

const node = object<Node>('Node', { metadata: { name: 'n1' } });
const evictions = (requests: readonly Sent[]) =>
  requests.flatMap(({ path }) => /pods\/(\w+)\/eviction/.exec(path)?.[1] ?? []);

void t.test(
  'drainNode cordons the node, retries evictions that a PodDisruptionBudget blocks, and returns when the pods are gone',
  async (t) => {
    const staying = [
      pod('daemon', { metadata: controlledBy('logs', 'DaemonSet') }),
      pod('leaving', { metadata: { deletionTimestamp: 'now' } }),
    ];
    const lists: Pod[][] = [
      [pod('guarded'), pod('gone'), pod('replaced'), pod('free'), ...staying],
      [pod('guarded'), pod('newcomer')],
      [pod('newcomer')],
    ];
    const refusals = [refusal(429, 'The budget needs 1 pod.'), refusal(404, 'not found'), refusal(409, 'other uid')];
    const nextItems = () => lists.shift()?.map(({ apiVersion: _apiVersion, kind: _kind, ...item }) => item);
    const browser = openBrowser(t, ({ method }) =>
      method === 'POST' ? (refusals.shift() ?? {}) : { items: method === 'GET' && nextItems() },
    );
    const reports: string[] = [];
    const drained = drainNode(node, {
      signal: new AbortController().signal,
      report: (sentence) => reports.push(sentence),
    });
    await browser.advance(2_000);
    await drained;
    const [cordon, list, eviction] = browser.requests as [Sent, Sent, Sent];
    t.strictSame(summarize(cordon), [
      'PATCH',
      `/api/v1/nodes/n1${manager}`,
      'application/merge-patch+json',
      { spec: { unschedulable: true } },
    ]);
    t.equal(list.path, '/api/v1/pods?fieldSelector=spec.nodeName=n1');
    t.strictSame(summarize(eviction), [
      'POST',
      `/api/v1/namespaces/shop/pods/guarded/eviction${manager}`,
      'application/json',
      {
        apiVersion: 'policy/v1',
        kind: 'Eviction',
        metadata: { name: 'guarded', namespace: 'shop' },
        deleteOptions: { preconditions: { uid: 'guarded' } },
      },
    ]);
    t.strictSame(evictions(browser.requests), ['guarded', 'gone', 'replaced', 'free', 'guarded']);
    t.strictSame(reports, ['Pods left: 5. shop/guarded: The budget needs 1 pod.', 'Pods left: 1. ']);
  },
);

void t.test('drainNode stops evicting when its signal is aborted or an eviction is forbidden', async (t) => {
  const dialog = new AbortController();
  let evict = (): unknown => refusal(403, 'forbidden');
  const { requests } = openBrowser(t, ({ method }) => (method === 'POST' ? evict() : { items: [pod('a'), pod('b')] }));
  const start = () => drainNode(node, { signal: dialog.signal, report: () => undefined });
  await t.rejects(start(), { code: 403 });
  evict = () => dialog.abort() ?? {};
  await t.rejects(start(), { name: 'AbortError' });
  t.strictSame(evictions(requests), ['a', 'a']);
});
