/**
 * Tests `flotilla addons` on a local cluster. The test temporarily disables all add-ons, so no other test may use the
 * cluster at the same time.
 */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { apply, tryFetchText } from '../../support/objects.ts';

const immediateClass = {
  apiVersion: 'storage.k8s.io/v1',
  kind: 'StorageClass',
  metadata: { name: 'immediate' },
  provisioner: 'flotilla.dev/local-path',
};

const claim = (name: string) => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: { name },
  spec: { storageClassName: 'immediate', accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
});

export async function testAddons(t: Test, cluster: Cluster): Promise<void> {
  const addons = (...args: string[]) => cluster.flotilla('addons', ...args);
  const field = async (object: string, path: string): Promise<string> =>
    (await cluster.kubectl('get', object, '-o', `jsonpath={${path}}`)).stdout;
  const eventually = (what: string, condition: () => Promise<boolean>) => until(what, condition, { pauseMs: 500 });
  const isBound = async (name: string): Promise<boolean> => (await field(`pvc/${name}`, '.status.phase')) === 'Bound';
  const createIngress = (name: string) => cluster.kubectl('create', 'ingress', name, `--rule=${name}.example/*=web:80`);
  const page = () => cluster.kubectl('get', '--raw', '/dashboard/');

  await apply(cluster, immediateClass, claim('old'));
  t.equal((await createIngress('old')).stderr, '');
  let address = '';
  await eventually('the Ingress has an address', async () => {
    const entry = '.status.loadBalancer.ingress[0]';
    address = await field('ingress/old', `${entry}.ip}:{${entry}.ports[0].port`);
    return /:\d+$/.test(address);
  });
  const servesIngress = async (): Promise<boolean> => (await tryFetchText(`http://${address}/`)).includes('404');
  await eventually('the first claim is bound', () => isBound('old'));
  t.ok(await servesIngress());

  await t.test("the ingress controller and the host's proxy cannot list Secrets", async (t) => {
    for (const id of ['ingress', 'host-proxy']) {
      const { stderr } = await cluster.kubectl(`--kubeconfig=${cluster.state}/kubeconfigs/${id}`, 'get', 'secrets');
      t.match(stderr, 'secrets is forbidden', id);
    }
  });

  await t.test('a disabled add-on stops serving, and commands that need it say how to enable it', async (t) => {
    t.match(await addons('disable', 'nginx'), { code: 1, stderr: /nginx.*dashboard, ingress, metrics, .*storage/ });
    await addons('disable', 'ingress');
    await addons('disable', 'dashboard', 'metrics', 'storage');
    t.equal((await addons('list')).stdout.match(/^\S+ +disabled /gm)?.length, 9);
    await eventually('the ingress controller has stopped', async () => !(await servesIngress()));
    await eventually('`url` says that it does not answer', async () =>
      /^Ingress \S+old: \(! no answer \(.+addons list/.test(
        (await cluster.flotilla('url', `--namespace=${cluster.namespace}`)).stdout,
      ),
    );
    t.match((await createIngress('new')).stderr, /^Warning: .*flotilla addons enable ingress/);
    t.match(await cluster.kubectl('top', 'nodes'), { code: 1, stderr: 'flotilla addons enable metrics' });
    t.match(await page(), { code: 1, stderr: 'ServiceUnavailable' });
    t.match(await cluster.flotilla('dashboard'), { code: 1, stderr: 'flotilla addons enable dashboard' });
    await apply(cluster, claim('new'));
    await eventually('the claim has an event', async () =>
      (await field('events', '.items[*].message')).includes('flotilla addons enable storage'),
    );
    t.notOk(await isBound('new'));
    t.ok(await isBound('old'));
  });

  await t.test('a re-enabled add-on handles the objects that were created while it was disabled', async (t) => {
    await addons('enable', 'dashboard', 'ingress', 'metrics', 'storage');
    await eventually('the ingress controller serves', servesIngress);
    await eventually('the second claim is bound', () => isBound('new'));
    t.match(await page(), { code: 0 });
    t.match(await cluster.kubectl('get', 'nodes.metrics.k8s.io'), { code: 0 });
  });
}
