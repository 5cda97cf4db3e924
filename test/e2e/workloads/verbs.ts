/** Tests `flotilla get`, `flotilla logs` and `flotilla delete`, and compares the output of `get` with kubectl's. */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { apply, untilReady } from '../../support/objects.ts';

export async function testVerbs(t: Test, cluster: Cluster): Promise<void> {
  const flotilla = (line: string) => cluster.flotilla(...line.split(' '), `-n=${cluster.namespace}`);
  const labels = { app: 'web' };
  const containers = ['main', 'side'].map((name) => ({
    name,
    image: 'none',
    command: ['sh', '-c', `echo ${name}; exec sleep 999`],
  }));
  const selector = { matchExpressions: [{ key: 'app', operator: 'Exists' }] };
  const metadata = { name: 'web', labels };
  await apply(
    cluster,
    {
      apiVersion: 'apps/v1',
      kind: 'ReplicaSet',
      metadata,
      spec: { selector, template: { metadata: { labels }, spec: { containers } } },
    },
    { apiVersion: 'v1', kind: 'Service', metadata, spec: { ports: [{ port: 8080 }] } },
    ...['a', 'b'].map((name) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } })),
  );
  await untilReady(cluster, 1);
  await until('the first container has logged', async () => (await flotilla('logs rs/web')).stdout, {
    equals: 'main\n',
  });

  const withoutAges = (text: string): string => text.replace(/ +(\d+[sm])+$/gm, '');
  for (const line of ['get po,svc', 'get all -o name', 'get cm/a svc/web', 'get cm a missing b']) {
    const [ours, theirs] = await Promise.all([flotilla(line), cluster.kubectl(...line.split(' '))]);
    t.same([ours.code, withoutAges(ours.stdout)], [theirs.code, withoutAges(theirs.stdout)], line);
  }

  const { stderr } = await flotilla(`get cm --cluster e2e a -o jsonpath={.metadata['name']}`);
  t.equal((await cluster.shell(stderr.split('use kubectl for that: ')[1] ?? '')).stdout, 'a', 'the hint works');

  t.match(await flotilla('delete cm/'), { code: 1, stderr: 'not a valid name' });
  t.equal((await flotilla('delete svc,cm -l app=web')).stdout, 'service "web" deleted\n');
  await cluster.shell(
    `kubectl config view --flatten >verbs.conf && kubectl --kubeconfig verbs.conf config set-context --current --namespace ${cluster.namespace}`,
  );
  t.match(
    await cluster.flotilla('delete', 'cm/a', 'cm/missing', 'rs.apps/web', '--kubeconfig', 'verbs.conf'),
    {
      code: 1,
      stdout: /^configmap "a" deleted\nreplicaset.apps "web" deleted\n$/,
      stderr: /^(still waiting .*\n)*flotilla: configmaps "missing" not found\n$/,
    },
    "the context's namespace is the default, and a missing object does not stop the rest",
  );
}
