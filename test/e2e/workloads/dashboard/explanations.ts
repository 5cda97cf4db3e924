/** Tests that the dashboard explains pods, claims and add-ons' objects as the commands do. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Dashboard, fitsScreens, shows, startCommand } from './browser.ts';

const container = '{ name: main, image: none, command: [sleep, "600"] }';
const pod = (name: string, spec: string): string =>
  `{ apiVersion: v1, kind: Pod, metadata: { name: ${name} }, spec: { terminationGracePeriodSeconds: 1, containers: [${container}], ${spec} } }`;
const documents = (...objects: readonly string[]): string => objects.map((object) => `---\n${object}\n`).join('');

const waitingPods = documents(
  '{ apiVersion: scheduling.k8s.io/v1beta1, kind: PodGroup, metadata: { name: trainers }, spec: { schedulingPolicy: { gang: { minCount: 3 } } } }',
  pod('unclaimed', 'resourceClaims: [{ name: gpu, resourceClaimName: my-gpu }]'),
  pod('lonely', 'schedulingGroup: { podGroupName: trainers }'),
  pod('orphan', 'schedulingGroup: { podGroupName: absent }'),
);

const database = `
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  selector: { matchLabels: { app: store } }
  template:
    metadata: { labels: { app: store } }
    spec: { terminationGracePeriodSeconds: 1, containers: [${container}] }
  volumeClaimTemplates:
    - { metadata: { name: files }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } } }`;

/** A device as kubernetes-sigs/dra-example-driver publishes it. */
const exampleSlice = `
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: { name: gpus }
spec:
  driver: gpu.example.com
  devices:
    - name: gpu-0
      attributes:
        driverVersion: { version: 1.0.0 }
        index: { int: 0 }
        model: { string: LATEST-GPU-MODEL }
        uuid: { string: gpu-18db0e85-99e9-c746-8531-ffeb86328b39 }
      capacity: { memory: { value: 80Gi } }`;
const deviceUser = documents(
  `{ apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: { name: gpu.example.com }, spec: { selectors: [{ cel: { expression: "device.driver == 'gpu.example.com'" } }] } }`,
  '{ apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: { name: single-gpu }, spec: { spec: { devices: { requests: [{ name: gpu, exactly: { deviceClassName: gpu.example.com } }] } } } }',
  pod(
    'trainer',
    'tolerations: [{ operator: Exists }], resourceClaims: [{ name: gpu, resourceClaimTemplateName: single-gpu }]',
  ),
);

export async function testExplanations(t: Test, dashboard: Dashboard): Promise<void> {
  const { page, dialog, kubectl, region, rows, open, press } = dashboard;

  await t.test('the dashboard says which claim or group a pod waits for', async (t) => {
    await kubectl('create -f -', waitingPods);
    await open('overview');
    await shows(t, rows('Needs attention'), /unclaimed.*my-gpu/);
    await shows(t, rows('Needs attention'), /lonely.*trainers waits until 3 pods/);
    await shows(t, rows('Needs attention'), /orphan.*PodGroup default\/absent does not exist/);
    await open('Pod/default/unclaimed');
    await shows(t, region('Scheduling'), /has no node yet[^]*my-gpu/);
    await shows(t, region('Containers').getByRole('link'), 'my-gpu');
    await open('Pod/default/lonely');
    await shows(t, region('Group'), /trainers.*minCount3Pods1/);
    await shows(t, region('Scheduling'), 'waits until 3 pods');
    await fitsScreens(t, page, 'waiting-pod');
    await kubectl('delete -f -', waitingPods);
  });

  await t.test('the dashboard says what the deletion of a claim does, and whose it is without a pod', async (t) => {
    await kubectl('create -f -', database);
    await open('PersistentVolumeClaim/default/files-db-0');
    await shows(t, rows('Used by'), /db-0Pod.*Running/);
    await press('Delete');
    await shows(t, dialog, /pods hold it: db-0\..*policy Delete.*trash for 3 days.*volume undelete files-db-0/);
    t.notMatch(await dialog.textContent(), 'cannot be undone');
    await fitsScreens(t, page, 'claim-deletion');
    await press('Cancel');
    await kubectl('scale statefulset db --replicas=0');
    await shows(t, rows('Used by'), /dbStatefulSet.*replica 0.*0\/0 ready/);
    await shows(t, rows('Storage'), /All nodes(present|unused)|unused/);
    await fitsScreens(t, page, 'statefulset-claim');
    await kubectl('delete statefulset/db pvc/files-db-0 --wait=false');
  });
}

/** Tests the pages of add-ons and devices. It leaves the add-ons enabled. */
export async function testExtensions(t: Test, dashboard: Dashboard): Promise<void> {
  const { cluster, page, kubectl, region, rows, open, follow } = dashboard;
  t.has(await cluster.flotilla('addons', 'enable', 'compose', 'capacity'), { code: 0 });

  await t.test('the Stacks pages have the names, states and logs of the compose command', async (t) => {
    const service = (script: string, more: object) => ({
      image: 'none',
      pull_policy: 'never',
      entrypoint: ['sh', '-c', script],
      stop_grace_period: '1s',
      ...more,
    });
    const services = {
      my_worker: service('echo first-line; exec sleep 600', { volumes: ['files:/files'] }),
      crasher: service('exit 3', { restart: 'always' }),
    };
    const file = join(cluster.directory, 'compose.yaml');
    writeFileSync(file, JSON.stringify({ name: 'shop', services, volumes: { files: {} } }));
    const compose = (...words: string[]) => cluster.flotilla('compose', '-f', file, ...words);
    t.has(await compose('up', '-d', 'my_worker'), { code: 0 });
    await compose('up', '-d', 'crasher');
    await open('stacks');
    await shows(t, rows('Stack shop'), /^my_workerUp/);
    await shows(t, rows('Stack shop'), /^crasherRestarting \(3\)/);
    await fitsScreens(t, page, 'stacks');
    await follow('my_worker');
    await shows(t, rows('Replicas'), /^shop-my_worker-1Up/);
    await fitsScreens(t, page, 'stack-service');
    t.has(await compose('stop'), { code: 0 });
    await shows(t, page.locator('.heading'), /my_worker Exited/);
    await follow('Logs');
    await shows(t, page.getByRole('log'), 'my_worker-1 first-line');
    await fitsScreens(t, page, 'stopped-logs');
    await open(`PersistentVolumeClaim/shop/${await kubectl('get pvc -n shop -o jsonpath={.items[0].metadata.name}')}`);
    await shows(t, rows('Used by'), 'the Compose service my_worker');
    await kubectl('delete namespace shop --wait=false');
  });

  await t.test('an autoscaler without its Deployment shows that reason, and its default mode', async (t) => {
    const spec = '{ targetRef: { apiVersion: apps/v1, kind: Deployment, name: gone } }';
    const autoscaler = `---\n{ apiVersion: autoscaling.k8s.io/v1, kind: VerticalPodAutoscaler, metadata: { name: stray }, spec: ${spec} }`;
    await until('the kind is served', () => kubectl('api-versions'), { includes: 'autoscaling.k8s.io/v1' });
    await kubectl('create -f -', autoscaler);
    await open('VerticalPodAutoscaler/default/stray');
    await shows(t, rows('Recommendations'), /Deployment gone controls no pods.*Auto/);
    await fitsScreens(t, page, 'stray-autoscaler');
    await kubectl('delete -f -', autoscaler);
  });

  await t.test('a child cluster that has joined has a page', async (t) => {
    const invitation = /clusters join (\S+)/.exec((await cluster.flotilla('clusters', 'invite')).stdout)?.[1] ?? '';
    t.has(await cluster.flotilla('clusters', 'join', invitation, '--name', 'shop-7'), { code: 0 });
    await follow('Child clusters');
    await shows(t, rows('Child clusters'), /shop-7Ready1\/1/);
    await fitsScreens(t, page, 'clusters');
    await follow('shop-7');
    await shows(t, page.locator('.heading'), 'shop-7 Ready');
    await shows(t, region('Details'), /Ready.*True/);
    await fitsScreens(t, page, 'child-cluster');
  });

  await t.test("a pod links to its claim on a driver's device, and the claim to its pod", async (t) => {
    const file = join(cluster.directory, 'devices.yaml');
    writeFileSync(file, exampleSlice);
    startCommand(t, 'nodes', '--kubeconfig', cluster.kubeconfig, '--simulate', '1', '--devices', file);
    await kubectl('create -f -', deviceUser);
    await open('ResourceSlice.resource.k8s.io');
    await rows('ResourceSlices').getByRole('link').first().press('Enter');
    await shows(t, region('Details'), 'gpu.example.com');
    await open('Pod/default/trainer');
    await shows(t, page.locator('.heading'), 'Running');
    await follow(/^trainer-gpu-\w+$/);
    await shows(t, rows('Used by'), /trainerPod.*as devices gpu/);
    await shows(t, region('Details'), 'allocated,reserved');
    await fitsScreens(t, page, 'resource-claim');
    await kubectl('delete -f -', deviceUser);
  });
}
