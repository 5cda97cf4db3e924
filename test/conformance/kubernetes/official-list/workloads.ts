/** Scenarios for the controllers, the scheduler and kubectl. */
import { type Scenarios, type Session, podTemplate, shell } from './session.ts';
import { busyboxImage } from '../../../support/hosts/containers.ts';

/** Keeps pods pending, for scenarios that do not need them to run. */
const nowhere = { nodeSelector: { nowhere: 'true' } };
const selector = { matchLabels: { app: 'web' } };
const hasPods = (s: Session, ...items: readonly object[]) => s.has('pods', { items });
const ownedBy = (kind?: string) => ({ metadata: { ownerReferences: kind && [{ kind }] } });

export const workloadScenarios: Scenarios = {
  async 'every replica of a ReplicaSet and of a ReplicationController serves requests'(s) {
    const template = (app: string) => podTemplate(app, shell('cd /tmp; hostname >name; exec httpd -f'));
    await s.create('replicasets', 'web', { spec: { selector, template: template('web') } });
    await s.create('replicationcontrollers', 'old', { spec: { template: template('old') } });
    await hasPods(s, {}, {});
    for (const { metadata } of await s.list('pods'))
      await s.serves(`pods/${metadata.name}/proxy/name`, `${metadata.name}\n`);
  },

  async 'a ReplicationController adopts, releases, orphans and deletes pods, and reports an exceeded quota'(s) {
    const [target, owned] = ['replicationcontrollers/web', ownedBy('ReplicationController')];
    const create = () =>
      s.create('replicationcontrollers', 'web', { spec: { template: podTemplate('web', {}, nowhere) } });
    await s.createPod('web', {}, nowhere);
    await create();
    await hasPods(s, owned);
    await s.patch('pods/web', { metadata: { labels: { app: 'other' } } });
    await s.has('pods/web', ownedBy());
    await s.delete('pods/web');
    await hasPods(s, owned);
    await s.create('resourcequotas', 'one', { spec: { hard: { pods: '1' } } });
    await s.has('resourcequotas/one', { status: { used: { pods: '1' } } });
    for (const replicas of [3, 1]) {
      await s.patch(target, { spec: { replicas } });
      await s.has(target, { status: { conditions: replicas > 1 ? /ReplicaFailure/u : undefined } });
    }
    await s.delete(target, { propagationPolicy: 'Orphan' });
    await hasPods(s, ownedBy());
    await create();
    await hasPods(s, owned);
    await s.delete(target, { propagationPolicy: 'Background' });
    await hasPods(s);
  },

  async 'a DaemonSet and the scheduler follow node labels, and the DaemonSet replaces failed and outdated pods'(s) {
    const nodeNames = [...new Set(s.cluster.nodes.map(({ name }) => name))];
    const spec = { nodeSelector: { color: 'blue' } };
    const paint = (color: string | null) =>
      Promise.all(nodeNames.map((name) => s.patch(`nodes/${name}`, { metadata: { labels: { color } } })));
    await s.create('daemonsets', 'web', { spec: { selector, template: podTemplate('web', {}, spec) } });
    await s.createPod('picky', {}, spec);
    await hasPods(s, { status: { conditions: /Unschedulable/u } });
    await paint('blue');
    await s.has('pods/picky', { status: { phase: 'Running' } });
    await s.delete('pods/picky');
    await s.has('daemonsets/web', { status: { numberReady: nodeNames.length } });
    const victim = `pods/${(await s.list('pods'))[0]?.metadata.name}`;
    await s.patch(`${victim}/status`, { status: { phase: 'Failed' } });
    await s.lacks(victim);
    await hasPods(s, ...nodeNames.map(() => ({ status: { phase: 'Running' } })));
    const metadata = { labels: { version: '2' } };
    await s.patch('daemonsets/web', { spec: { template: { metadata } } });
    await hasPods(s, ...nodeNames.map(() => ({ metadata, status: { phase: 'Running' } })));
    await paint(null);
    await hasPods(s);
  },

  async 'an Indexed Job names its hosts, completes after local restarts, and is deleted with its pods'(s) {
    const main = {
      ...shell('echo $JOB_COMPLETION_INDEX $(hostname); ! mkdir /v/a 2>&-'),
      volumeMounts: [{ name: 'v', mountPath: '/v' }],
    };
    const template = podTemplate('job', main, { restartPolicy: 'OnFailure', volumes: [{ name: 'v', emptyDir: {} }] });
    await s.create('jobs', 'job', {
      spec: {
        completionMode: 'Indexed',
        completions: 2,
        parallelism: 2,
        successPolicy: { rules: [{ succeededCount: 2 }] },
        template,
      },
    });
    await s.has('jobs/job', {
      status: {
        completedIndexes: '0,1',
        conditions: [{ type: 'SuccessCriteriaMet' }, { type: 'Complete', reason: 'SuccessPolicy' }],
      },
    });
    for (const [n, { metadata }] of (await s.list('pods')).entries())
      await s.serves(`pods/${metadata.name}/log`, `${n} job-${n}\n`);
    await s.delete('jobs/job', { propagationPolicy: 'Background' });
    await hasPods(s);
  },

  async 'a PodDisruptionBudget blocks an eviction until the budget is relaxed'(s, t) {
    const evict = () => s.create('pods/web/eviction', 'web', { apiVersion: 'policy/v1', kind: 'Eviction' });
    await s.startPod('web');
    await s.create('poddisruptionbudgets', 'web', { spec: { selector, minAvailable: 1 } });
    await s.has('poddisruptionbudgets/web', { status: { currentHealthy: 1 } });
    await t.rejects(evict(), /DisruptionBudget/u);
    await s.patch('poddisruptionbudgets/web', { spec: { minAvailable: 0 } });
    await s.has('poddisruptionbudgets/web', { status: { disruptionsAllowed: 1 } });
    await evict();
    await s.lacks('pods/web');
  },

  async 'ResourceQuotas count objects from their creation to their deletion, and pods by scope'(s, t) {
    const idle = { replicas: 0, template: podTemplate('web') };
    const objects = {
      configmaps: {},
      secrets: {},
      services: { spec: { ports: [{ port: 80 }] } },
      replicationcontrollers: { spec: idle },
      replicasets: { spec: { ...idle, selector } },
    };
    for (const [plural, fields] of Object.entries(objects)) {
      const key = plural === 'replicasets' ? 'count/replicasets.apps' : plural;
      // Every namespace has the ConfigMap kube-root-ca.crt.
      const counts = (count: number) =>
        s.has(`resourcequotas/${plural}`, {
          status: { used: { [key]: String(count + Number(plural === 'configmaps')) } },
        });
      await s.create('resourcequotas', plural, { spec: { hard: { [key]: '5' } } });
      await counts(0);
      await s.create(plural, 'counted', fields);
      await counts(1);
      await s.delete(`${plural}/counted`);
      await counts(0);
    }
    await s.call('DELETE', 'resourcequotas');
    for (const [n, scope] of ['BestEffort', 'NotBestEffort', 'Terminating', 'NotTerminating'].entries())
      await s.create('resourcequotas', `q${n}`, { spec: { hard: { pods: '1' }, scopes: [scope] } });
    const counts = (...used: readonly number[]) =>
      s.has('resourcequotas', { items: used.map((pods) => ({ status: { used: { pods: String(pods) } } })) });
    await counts(0, 0, 0, 0);
    await s.createPod('plain', {}, nowhere);
    await counts(1, 0, 0, 1);
    await t.rejects(s.createPod('excess'), /exceeded quota/u);
    await s.createPod('brief', { resources: { requests: { cpu: '1' } } }, { ...nowhere, activeDeadlineSeconds: 999 });
    await s.delete('pods/plain');
    await counts(0, 1, 1, 0);
  },

  async 'a deleted namespace loses its pods before its other objects, and a new one of that name is empty'(s) {
    const target = `namespaces/${s.namespace}`;
    await s.create('services', 'web', { spec: { ports: [{ port: 80 }] } });
    await s.create('configmaps', 'web');
    await s.startPod('web');
    await s.patch('pods/web', { metadata: { finalizers: ['example.com/hold'] } });
    await s.call('DELETE', target);
    await s.has(target, { status: { conditions: /NamespaceDeletionContentFailure/u } });
    await s.has('pods/web', { metadata: { deletionTimestamp: /\d/u } });
    await s.has('configmaps/web', { kind: 'ConfigMap' });
    await s.patch('pods/web', { metadata: { finalizers: null } });
    await s.lacks(target);
    await s.create('namespaces', s.namespace);
    for (const plural of ['pods', 'services']) await s.lacks(`${plural}/web`);
  },

  async 'kubectl runs, labels, patches, replaces, describes, exposes and compares objects'(s, t) {
    await s.create('replicationcontrollers', 'web', { spec: { template: podTemplate('web', {}, nowhere) } });
    await s.create('deployments', 'web', { spec: { replicas: 0, selector, template: podTemplate('web') } });
    await s.has('replicationcontrollers/web', { status: { replicas: 1 } });
    const replace = `kubectl get pod one -o json | sed '/resourceVersion/d; s/:test/:next/' | kubectl replace -f -`;
    const image = 'kubectl get pod one -o jsonpath={.spec.containers[0].image}';
    const steps = [
      ['kubectl cluster-info', /Kubernetes control plane.* is running/u],
      [
        `kubectl run one --image ${busyboxImage} --restart Never --overrides '${JSON.stringify({ spec: nowhere })}' -o yaml`,
        /restartPolicy: Never/u,
      ],
      ['kubectl label pod one a=b run- -o jsonpath={.metadata.labels}', /^\{"a":"b"\}$/u],
      [`kubectl patch pod one -p '{"metadata":{"annotations":{"c":"d"}}}' -o yaml`, /c: d/u],
      [`${replace} --dry-run=server; ${image}`, /:test$/u],
      [`${replace}; ${image}`, /:next$/u],
      ['kubectl describe rc,pods -l app=web', /Replicas: +1 current.*Controlled By: +ReplicationController\/web/su],
      ['kubectl expose rc web --port 80 --target-port 81 -o yaml', /targetPort: 81\s+selector:\s+app: web/u],
      [
        `kubectl get deploy web -o json | sed '/resourceVersion/d; s/:test/:next/' | kubectl diff -f - || echo $?`,
        /\+ .*:next.*\n1$/su,
      ],
    ] as const;
    for (const [script, expected] of steps) t.match(await s.sh(script), expected, script);
  },
};
