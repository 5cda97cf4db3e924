/**
 * Tests `flotilla simulate`: the pods that it derives from a manifest, where it places them, and how it prints the
 * result.
 */
import { failure, output, rows } from '../support/flotilla.ts';
import t from 'tap';
import { pod, serveApi } from '../support/api.ts';
import { write } from '../support/home.ts';

const { simulationPicture, simulationTables } = await import('../../dist/scheduling/simulation-view.js');

const snapshot = `
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Node, metadata: {name: a}, status: {allocatable: {cpu: "2", memory: 4Gi, pods: "110"}}}
- {apiVersion: v1, kind: Node, metadata: {name: b}, status: {allocatable: {cpu: "1", memory: 4Gi, pods: "110"}}}
- apiVersion: v1
  kind: Pod
  metadata: {name: there, namespace: default}
  spec: {nodeName: a, containers: [{name: c, resources: {requests: {cpu: "1"}}}]}
`;
const manifest = (replicas: number): string => `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: ${replicas}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: web, resources: {requests: {cpu: 300m}}}]}
`;

t.test("simulate reports whether a manifest's pods fit on the nodes, and how many more would fit", async (t) => {
  const run = (replicas: number): Promise<string> => simulated(manifest(replicas));
  t.match(await run(2), /All 2 fit, and 4 more like the last one\.$/m);
  const tooMany = await run(8);
  t.match(tooMany, /2 of 8 would wait\.$/m);
  t.match(
    tooMany,
    /waits: 0\/2 nodes are available: 2 Insufficient cpu\. Node [ab] comes closest: it is short by 200m cpu\./,
  );
});

/**
 * Runs `flotilla simulate` with the manifest `objects`, on `snapshot` extended by the YAML list entries in `items`.
 * Returns the output.
 */
function simulated(objects: string, items = '', ...flags: string[]): Promise<string> {
  return output([
    'simulate',
    '--snapshot',
    write('snapshot.yaml', snapshot + items),
    '-f',
    write('manifest.yaml', objects),
    ...flags,
  ]);
}

t.test("simulate treats a CronJob as one Job, and creates a DaemonSet's pod for each eligible node", async (t) => {
  const said = await simulated(
    `
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec:
  schedule: '@daily'
  jobTemplate:
    spec:
      parallelism: 5
      completions: 2
      template: {spec: {restartPolicy: Never, containers: [{name: c, image: job}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {containers: [{name: c, image: agent, resources: {limits: {cpu: "1"}}}]}
`,
    `
- {apiVersion: v1, kind: Node, metadata: {name: small}, status: {allocatable: {cpu: 500m, pods: "110"}}}
- {apiVersion: v1, kind: Node, metadata: {name: closed}, spec: {taints: [{key: own, effect: NoSchedule}]}}
`,
  );
  t.equal(said.match(/^default\/nightly-/gm)?.length, 2);
  t.match(
    said,
    /agent-\w+-a +a\n.*agent-\w+-b +b\n.*agent-\w+-small +waits: .*Insufficient cpu/,
    'a limit is a request too',
  );
  t.match(said, /^1 of 5 would wait\.$/m);
});

const claim = 'accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}';

t.test(
  "simulate provisions the manifest's PersistentVolumeClaims and ephemeral volumes from the default StorageClass",
  async (t) => {
    const said = await simulated(
      `
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {${claim}}}
---
apiVersion: v1
kind: Pod
metadata: {name: user}
spec:
  containers: [{name: c, image: web, resources: {requests: {cpu: "1"}}}]
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: data}}
  - {name: scratch, ephemeral: {volumeClaimTemplate: {spec: {${claim}}}}}
`,
      `
- apiVersion: storage.k8s.io/v1
  kind: StorageClass
  metadata: {name: disks, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
  provisioner: disks.example.com
`,
    );
    t.match(said, /^All 1 fit, and 1 more like the last one\.$/m);
  },
);

t.test('simulate requires a separate PersistentVolume for each pod of a StatefulSet', async (t) => {
  const volume = (name: string): string => `
apiVersion: v1
kind: PersistentVolume
metadata: {name: ${name}}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  local: {path: /${name}}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: disks, operator: Exists}]}]}}
---`;
  const said = await simulated(
    `${['one', 'two', 'three'].map(volume).join('')}
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: c, image: db, volumeMounts: [{name: data, mountPath: /data}]}]}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: local, ${claim}}}]
`,
    '- {apiVersion: v1, kind: Node, metadata: {name: c, labels: {disks: "3"}}, status: {allocatable: {pods: "110"}}}',
  );
  t.match(said, /^default\/db-0 +c\ndefault\/db-1 +c\n\nAll 2 fit, and 1 more like the last one\.$/m);
});

t.test('simulate does not use the capacity that is reserved for a pending pod on its nominated node', async (t) => {
  const promised = `
- apiVersion: v1
  kind: Pod
  metadata: {name: urgent, namespace: default, uid: urgent}
  spec: {priority: 10, containers: [{name: c, resources: {requests: {cpu: "1"}}}]}
  status: {nominatedNodeName: b}
`;
  t.match(await simulated(manifest(2), promised), /All 2 fit, and 1 more like the last one\.$/m);
});

t.test(
  'simulate rejects a pod with an unknown schedulerName, even if an earlier pod in the manifest uses the default scheduler',
  async (t) => {
    const other = `{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {schedulerName: other, containers: [{name: c, image: c}]}}`;
    await t.rejects(simulated(`${manifest(1)}---\n${other}`), /the pod is for the scheduler other/);
  },
);

t.test(
  "simulate gives a pod the default requests of its namespace's LimitRange and the overhead of its RuntimeClass",
  async (t) => {
    const admitting = `
- {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: vm}, handler: vm, overhead: {podFixed: {cpu: 250m}}}
- apiVersion: v1
  kind: LimitRange
  metadata: {name: defaults, namespace: default}
  spec: {limits: [{type: Container, defaultRequest: {cpu: 250m}}]}
`;
    const plain = manifest(1).replace(
      /spec: \{containers.*/,
      'spec: {runtimeClassName: vm, containers: [{name: c, image: web}]}',
    );
    t.match(await simulated(plain, admitting), /All 1 fit, and 3 more like the last one\.$/m);
  },
);

t.test(
  'in simulate, a changed Deployment replaces its own pods, and its PriorityClass determines which pods it preempts',
  async (t) => {
    const running = `
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 10}
- apiVersion: v1
  kind: Pod
  metadata:
    {name: web-1-x, namespace: default, labels: {pod-template-hash: "1"},
     ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-1, uid: u, controller: true}]}
  spec: {nodeName: b, priority: 10, containers: [{name: c, resources: {requests: {cpu: "1"}}}]}
`;
    const urgent = manifest(3).replace('spec: {containers', 'spec: {priorityClassName: high, containers');
    const result: unknown = JSON.parse(await simulated(urgent.replace('300m', '"1"'), running, '-o', 'json'));
    t.match(result, {
      pods: [{ node: 'b' }, { node: 'a' }, { node: 'a' }],
      evictions: [{ pod: 'default/there', node: 'a', afterwards: { outcome: 'gone' } }],
    });
  },
);

t.test(
  'simulate keeps the current pod count if a manifest omits replicas, and applies defaults to handwritten nodes',
  async (t) => {
    const running = ['p', 'q', 'r', 's'].map(
      (name) => `
- apiVersion: v1
  kind: Pod
  metadata:
    {name: ${name}, namespace: default, labels: {pod-template-hash: "1"},
     ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-1, uid: u, controller: true}]}
  spec: {nodeName: b, containers: [{name: c}]}`,
    );
    const node = '- {apiVersion: v1, kind: Node, metadata: {name: c}, status: {capacity: {cpu: 1, pods: 9}}}';
    const term = '{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: web}}}';
    const affinity = `{podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [${term}]}}`;
    const apart = manifest(1).replace('replicas: 1', '').replace('{containers', `{affinity: ${affinity}, containers`);
    t.match(await simulated(apart, node + running.join('')), /^1 of 4 would wait\.$/m);
  },
);

t.test('simulate fails on a misspelled kind or a malformed Node, and names it in the error', async (t) => {
  const misspelled = `${manifest(1)}---${manifest(99).replace('Deployment', 'Deploymnet')}`;
  await t.rejects(simulated(misspelled), /no matches for kind "Deploymnet"/);
  const node = '- {apiVersion: v1, kind: Node, metadata: {name: c}, spec: {taints: none}}';
  await t.rejects(simulated(manifest(1), node), /snapshot.yaml: Node c: .*taints/);
});

t.test(
  'without a manifest, simulate reports how many nodes the workloads need and whether they survive a failure',
  async (t) => {
    const asked = async (flags: string) =>
      (await output(`simulate --snapshot ${write('snapshot.yaml', snapshot)}${flags}`)).match(/needs|survive|All \d/g);
    const file = write('manifest.yaml', manifest(1));
    const cases = {
      '': 'needs survive',
      ' --compact': 'needs',
      ' --failures': 'survive',
      [` -f ${file}`]: 'All 1',
      [` -f ${file} --compact`]: 'All 1 needs',
    };
    for (const [flags, expected] of Object.entries(cases)) t.equal((await asked(flags))?.join(' '), expected, flags);
    t.match(await output('simulate --snapshot snapshot.yaml -o picture'), /^NODE +CPU[^]*\na +█{10}░{10} {2}50%/);
    t.equal(await failure('simulate --snapshot manifest.yaml'), `manifest.yaml has no nodes`);
    t.match(await simulated(manifest(0)), /manifest\.yaml would make no pods\.\n$/);
    const others =
      '{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}\n---\n{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}';
    await t.rejects(simulated(others), /manifest\.yaml has no pods and nothing that makes pods/);
  },
);

t.test(
  'in simulate, a workload replaces only its own pods, and a Node in the manifest is added to the cluster',
  async (t) => {
    const owned = (name: string, kind: string, owner: string, { namespace = 'default', phase = 'Running' } = {}) => {
      const metadata = {
        name,
        namespace,
        ownerReferences: [{ apiVersion: 'apps/v1', kind, name: owner, uid: 'u', controller: true }],
      };
      return `- ${JSON.stringify({ apiVersion: 'v1', ...pod(name, { metadata, spec: { nodeName: 'b' }, status: { phase } }) })}\n`;
    };
    for (const kind of ['StatefulSet', 'ReplicaSet']) {
      const pods = [
        owned('web-0', kind, 'web'),
        owned('web-1', kind, 'web'),
        owned('ended', kind, 'web', { phase: 'Failed' }),
        owned('db-0', kind, 'db'),
        owned('job', 'Job', 'web'),
        owned('web-0', kind, 'web', { namespace: 'shop' }),
      ];
      const unscaled = manifest(1).replace('replicas: 1', '').replace('Deployment', kind);
      t.match(await simulated(unscaled, pods.join('')), /^POD +NODE\n(default\/web-\S+ +b\n){2}\nAll 2 fit/, kind);
    }
    const sized = (name: string, cpu: string): string =>
      `{apiVersion: v1, kind: Pod, metadata: {name: ${name}}, spec: {containers: [{name: c, image: c, resources: {requests: {cpu: "${cpu}"}}}]}}`;
    t.match(await simulated(sized('there', '2')), /^default\/there +a$/m);
    t.match(await simulated(sized('other', '2'), '', '-n', 'shop'), /^shop\/other +waits/m);
    const node =
      '{apiVersion: v1, kind: Node, metadata: {name: c}, status: {allocatable: {cpu: "2", pods: "9"}, capacity: {cpu: "2", pods: "9"}}}';
    t.match(await simulated(`${sized('other', '2')}\n---\n${node}`), /^default\/other +c$/m);
  },
);

t.test(
  'without --snapshot, simulate reads the live cluster, including the default requests of its LimitRanges',
  async (t) => {
    const { put } = await serveApi(t);
    const room = { cpu: '1', memory: '4Gi', pods: '110' };
    const limits = [{ type: 'Container', defaultRequest: { cpu: '500m' } }];
    await put(
      { kind: 'Node', metadata: { name: 'n' }, status: { allocatable: room, capacity: room } },
      { kind: 'LimitRange', metadata: { name: 'defaults' }, spec: { limits } },
    );
    t.match(
      await output(`simulate -f ${write('pod.json', { apiVersion: 'v1', ...pod('p') })}`),
      /\nAll 1 fit, and 1 more like/,
    );
  },
);

t.test('simulate prints its result as tables or as bar charts, followed by summary sentences', async (t) => {
  const share = (requested: number, allocatable: number) => ({ requested, allocatable });
  const stranded = [{ pod: 'p', why: 'no room' }];
  const usage = [
    { node: 'a', cpu: share(1, 4), memory: share(3, 2), pods: 2 },
    { node: 'b', cpu: share(0, 0), memory: share(0, 1), pods: 0 },
  ];
  const simulation = {
    pods: [{ pod: 'new', outcome: 'fits', node: 'a' }],
    more: 10_000,
    evictions: [{ pod: 'old', node: 'a', by: 'new', afterwards: { outcome: 'gone' } }],
    failures: [
      { kind: 'node', name: 'a', moved: 3, stranded },
      { kind: 'node', name: 'b', moved: 0, stranded: [] },
      { kind: 'zone', name: 'b', moved: 0, stranded },
    ],
    compaction: {
      nodes: 1,
      usableNodes: 2,
      sumOfRequests: 2,
      trials: [{ nodes: 3 }, { nodes: 1 }],
      unschedulable: ['big', 'bigger'],
      pending: ['late'],
      usage: usage.slice(1),
    },
    usage,
  };
  const verdicts = [
    'All 1 fit, and at least 10000 more like the last one.',
    '1 pod would be evicted.',
    "The workload needs 1 node (1 to 3 in 2 trials), and the cluster has 2. The pods' requests add up to 2 nodes.",
    'Not counted: 2 pods that no node can hold, such as big.',
    'Not counted: 1 pod left pending, such as late.',
    'It does not survive the loss of one node, in 1 of 2 cases.',
    'It does not survive the loss of one zone, in 1 of 1 case.',
  ];
  t.strictSame(rows(simulationTables(simulation as never)), [
    'POD | NODE',
    'new | a',
    '',
    'EVICTED | FROM | BY | AFTERWARDS',
    'old | a | new | gone: no controller replaces it',
    '',
    'LOSS OF | MOVED | STRANDED | FOR EXAMPLE',
    'node a | 3 | 1 | p: no room',
    'zone b | 0 | 1 | p: no room',
    '',
    ...verdicts,
  ]);
  const empty = `b | ${'░'.repeat(20)} | 0% | ${'░'.repeat(20)} | 0% | 0`;
  t.strictSame(rows(simulationPicture(simulation as never)), [
    'NODE | CPU | MEMORY | PODS',
    `a | ${'█'.repeat(5)}${'░'.repeat(15)}  25% | ${'█'.repeat(20)} 150% | 2 | evicts old, its loss strands 1 pod`,
    empty,
    '',
    'COMPACTED | CPU | MEMORY | PODS',
    empty,
    '',
    ...verdicts,
  ]);
  const quiet = { pods: [], evictions: [], usage: [] };
  t.equal(
    simulationTables({ ...quiet, failures: simulation.failures.slice(1, 2) } as never),
    'It survives the loss of any one node.\nThe cluster has no zones.',
  );
  t.match(simulationPicture({ ...quiet, pods: simulation.pods } as never), /PODS\n\nAll 1 fit\.$/);
});
