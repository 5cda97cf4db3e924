import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';

const flotilla = fileURLToPath(new URL('../../bin/flotilla.js', import.meta.url));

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

t.test('a simulation says where pods would go, and how many more fit', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'simulate-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const [file, filename] = [join(directory, 'snapshot.yaml'), join(directory, 'web.yaml')];
  await writeFile(file, snapshot);
  const run = async (replicas: number): Promise<string> => {
    await writeFile(filename, manifest(replicas));
    const args = [flotilla, 'simulate', '--snapshot', file, '-f', filename];
    return (await promisify(execFile)(process.execPath, args)).stdout;
  };
  t.match(await run(2), /All 2 fit, and 4 more like the last one\.$/m);
  const tooMany = await run(8);
  t.match(tooMany, /2 of 8 would wait\.$/m);
  t.match(
    tooMany,
    /waits: 0\/2 nodes are available: 2 Insufficient cpu\. Node [ab] comes closest: it is short by 200m cpu\./,
  );
});

/** The output of a simulation of the manifest on the snapshot above, with these further items. */
async function simulated(t: Test, objects: string, items = '', ...flags: string[]): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'simulate-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const [file, filename] = [join(directory, 'snapshot.yaml'), join(directory, 'manifest.yaml')];
  await writeFile(file, snapshot + items);
  await writeFile(filename, objects);
  const args = [flotilla, 'simulate', '--snapshot', file, '-f', filename, ...flags];
  return (await promisify(execFile)(process.execPath, args)).stdout;
}

t.test('a CronJob counts as one Job, and a DaemonSet has a pod for each node that it may use', async (t) => {
  const said = await simulated(
    t,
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

t.test('claims of the manifest and of ephemeral volumes get volumes of the default class', async (t) => {
  const said = await simulated(
    t,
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
});

t.test('each member of a StatefulSet needs a volume of its own', async (t) => {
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
    t,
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

t.test('a simulation leaves the room alone that was promised to a waiting pod', async (t) => {
  const promised = `
- apiVersion: v1
  kind: Pod
  metadata: {name: urgent, namespace: default, uid: urgent}
  spec: {priority: 10, containers: [{name: c, resources: {requests: {cpu: "1"}}}]}
  status: {nominatedNodeName: b}
`;
  t.match(await simulated(t, manifest(2), promised), /All 2 fit, and 1 more like the last one\.$/m);
});

t.test('a pod for another scheduler is not judged by the profile of the first pod', async (t) => {
  const other = `{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {schedulerName: other, containers: [{name: c, image: c}]}}`;
  await t.rejects(simulated(t, `${manifest(1)}---\n${other}`), /the pod is for the scheduler other/);
});

t.test(
  'a simulated pod gets the default requests of its namespace and the overhead of its runtime class',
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
    t.match(await simulated(t, plain, admitting), /All 1 fit, and 3 more like the last one\.$/m);
  },
);

t.test('a changed Deployment replaces its own pods, and its priority class decides whom it evicts', async (t) => {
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
  const result: unknown = JSON.parse(await simulated(t, urgent.replace('300m', '"1"'), running, '-o', 'json'));
  t.match(result, {
    pods: [{ node: 'b' }, { node: 'a' }, { node: 'a' }],
    evictions: [{ pod: 'default/there', node: 'a', afterwards: { outcome: 'gone' } }],
  });
});

t.test('a manifest without replicas keeps their number, and handwritten nodes get their defaults', async (t) => {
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
  t.match(await simulated(t, apart, node + running.join('')), /^1 of 4 would wait\.$/m);
});

t.test('a misspelled kind and a malformed node are errors that name them', async (t) => {
  const misspelled = `${manifest(1)}---${manifest(99).replace('Deployment', 'Deploymnet')}`;
  await t.rejects(simulated(t, misspelled), /no matches for kind "Deploymnet"/);
  const node = '- {apiVersion: v1, kind: Node, metadata: {name: c}, spec: {taints: none}}';
  await t.rejects(simulated(t, manifest(1), node), /snapshot.yaml: Node c: .*taints/);
});
