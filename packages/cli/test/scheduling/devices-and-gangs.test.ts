/** Tests `flotilla simulate` for pods with ResourceClaims and PodGroups. */
import { output } from '../support/flotilla.ts';
import { readFileSync } from 'node:fs';
import t from 'tap';
import { write } from '../support/home.ts';

const training = readFileSync(new URL('../../../../examples/borg/training.yaml', import.meta.url), 'utf8');

/** Returns a snapshot with one node for each letter of `racks`, each with four GPUs. */
function cluster(racks: string): string {
  const items = racks.split('').flatMap((rack, i) => {
    const name = `n${i}`;
    const devices = [0, 1, 2, 3].map((number) => ({ name: `gpu-${number}` }));
    const spec = {
      driver: 'gpu.example.com',
      nodeName: name,
      pool: { name, generation: 1, resourceSliceCount: 1 },
      devices,
    };
    return [
      {
        apiVersion: 'v1',
        kind: 'Node',
        metadata: { name, labels: { rack } },
        status: { allocatable: { cpu: '8', pods: '110' } },
      },
      { apiVersion: 'resource.k8s.io/v1', kind: 'ResourceSlice', metadata: { name }, spec },
    ];
  });
  return write('snapshot.json', JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
}

const simulated = (racks: string, manifest: string, ...flags: string[]): Promise<string> =>
  output(['simulate', '--snapshot', cluster(racks), '-f', write('manifest.yaml', manifest), ...flags]);

t.test('simulate places a gang in the one rack that has enough GPUs', async (t) => {
  const { pods, more } = JSON.parse(await simulated('abbc', training, '-o', 'json')) as {
    pods: { node: string }[];
    more: number;
  };
  t.same([pods.map(({ node }) => node).sort(), more], [['n1', 'n1', 'n2', 'n2'], 0]);
});

t.test('simulate places no pod of a gang that does not fit, and says what the next one lacks', async (t) => {
  const printed = await simulated('abc', training);
  t.match(printed, /4 of 4 would wait/);
  t.match(
    printed,
    /needs 4 pods on the nodes with one value of rack, and 2 fit in \w\..*needs 2 devices of class gpu, and it has 0 free, 4 in use/,
  );
});

t.test('simulate copies nodes with their devices, and moves pods with claims off a failed node', async (t) => {
  const anywhere = training.replace('  schedulingConstraints:\n    topology: [{ key: rack }]\n', '');
  t.match(await simulated('a', anywhere, '--compact'), /The workload needs 2 nodes/);
  t.match(await simulated('aaa', anywhere, '--failures'), /It survives the loss of any one node/);
  t.match(await simulated('aa', anywhere, '--failures'), /does not survive the loss of one node/);
});

t.test("simulate gives a manifest's PodGroup the priority of its class", async (t) => {
  const urgent = `${training.replace(/^( +)(schedulingPolicy|restartPolicy)/gm, '$1priorityClassName: high\n$1$2')}
---
{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 10}`;
  t.match(await simulated('aa', urgent), /All 4 fit/);
});

t.test('simulate places no pod of a gang while one that it needs has a scheduling gate', async (t) => {
  const member = (name: string, more = '') => `---
{apiVersion: v1, kind: Pod, metadata: {name: ${name}},
 spec: {containers: [{name: c, image: c}], schedulingGroup: {podGroupName: g}, ${more}}}`;
  const manifest = [
    '{apiVersion: scheduling.k8s.io/v1beta1, kind: PodGroup, metadata: {name: g}, spec: {schedulingPolicy: {gang: {minCount: 2}}}}',
    member('free'),
    member('gated', 'schedulingGates: [{name: quota}]'),
  ];
  const printed = await simulated('a', manifest.join('\n'));
  t.match(printed, /waits until 2 pods are ready to be scheduled, and has 1/);
  t.match(printed, /waiting for scheduling gates: \[quota\]/);
});

t.test('simulate names a ResourceClaimTemplate that is missing', async (t) => {
  const printed = await simulated('aa', training.replace('TemplateName: two-gpus', 'TemplateName: typo'));
  t.match(printed, /check that ResourceClaimTemplate "default\/typo" exists/);
});

t.test('simulate --compact does not say that a cluster without pods has no nodes', async (t) => {
  const printed = await output(['simulate', '--snapshot', cluster('aa'), '--compact']);
  t.match(printed, /There are no pods to place/);
  t.notMatch(printed, /the cluster has 0/);
});
