/**
 * Tests `flotilla clusters`. One fake API server acts as both the parent and the child cluster, and stub routes replace
 * the multicluster add-on.
 */
import { failure, flotilla, output, rows } from '../support/flotilla.ts';
import { clusterRoleBindings, configMaps, addonSettings, secrets } from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Sent, buildListObject, refuse, serveApi } from '../support/api.ts';
import { write } from '../support/home.ts';

const children = '/apis/clusters.clusternet.io/v1beta1/managedclusters';
const child = '/apis/clusters.clusternet.io/v1beta1/namespaces/own/managedclusters/shop-7';
const hub = '/apis/proxies.clusternet.io/v1alpha1';
const conditions = (status: string) => [{ type: 'Ready', status }];

async function serveParent(t: Test) {
  const api = await serveApi(t, { hasTls: true });
  api.routes.set('/version', { gitVersion: 'v1.34.0+flotilla' });
  const metadata = { resourceVersion: '1' };
  const available = { metadata: { name: 'hub' }, status: { conditions: [{ type: 'Available', status: 'True' }] } };
  api.routes.set('/apis/apiregistration.k8s.io/v1/apiservices', { metadata, items: [available] });
  api.routes.set('/apis/clusters.clusternet.io/v1beta1/clusterregistrationrequests', { metadata, items: [] });
  api.routes.set(`${hub}/registrations`, { namespace: 'own', token: 'child-token' });
  api.routes.set(child, { metadata: {}, status: { conditions: conditions('True') } });
  await api.put({ kind: 'ClusterRole', metadata: { name: 'cluster-admin' } });
  return {
    ...api,
    addons: async () => (await api.client.resource(configMaps).get(addonSettings)).data,
    invite: async () => (await output('clusters invite')).trim().split(' ').at(-1),
    sent: (method: string, path: string): readonly Sent[] =>
      api.requests.filter((one) => one.method === method && one.path === path),
  };
}

void t.test(
  'clusters invite enables the multicluster add-on, and prints a join command with addresses that child clusters can reach',
  async (t) => {
    const { port, addons, client, routes } = await serveParent(t);
    const servers = ({ stdout }: { stdout: string }) =>
      /^flotilla clusters join flotilla-child:\S+@(\S+)\/\S+\n$/.exec(stdout)?.[1];
    const first = await flotilla('clusters invite --ttl 48h');
    t.strictSame([servers(first), await addons()], [`127.0.0.1:${port}`, { multicluster: 'enabled' }]);
    t.match(
      first.stderr,
      new RegExp(`^\nRun this in each child within 48h, .*\nOnly clusters on this machine reach 127.0.0.1:${port}\\. `),
    );
    const [token] = (await client.resource(secrets).list({})).items;
    t.equal(Math.round((Date.parse(atob(token?.data?.['expiration'] ?? '')) - Date.now()) / 3_600_000), 48);
    const named = await flotilla('clusters invite --ttl 1s --server a:1 --server b:2');
    t.strictSame([servers(named), named.stderr.includes('Only clusters')], ['a:1,b:2', false]);
    const slice = (...hosts: string[]) => ({
      metadata: {},
      ports: [{ port }],
      endpoints: hosts.map((host) => ({ addresses: [host] })),
    });
    for (const [hosts, expected] of [
      [['10.0.0.1', '127.0.0.1'], `10.0.0.1:${port},127.0.0.1:${port}`],
      [['10.0.0.1'], `127.0.0.1:${port}`],
    ] as const) {
      routes.set('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes', slice(...hosts));
      t.equal(servers(await flotilla('clusters invite')), expected);
    }
    for (const ttl of ['999ms', 'soon'])
      t.equal(
        await failure(`clusters invite --ttl ${ttl}`),
        `--ttl: "${ttl}" is not a duration of at least 1s, like 24h`,
      );
    routes.set('/version', {});
    t.match(
      await failure('clusters invite'),
      /^a parent must be a cluster created by `flotilla init` or `flotilla up`/,
    );
  },
);

void t.test(
  'clusters join enables the agent add-on in a Flotilla cluster, and clusters leave disables it again',
  async (t) => {
    const { invite, addons, sent, client } = await serveParent(t);
    const join = `clusters join ${await invite()}`;
    for (const name of ['Shop', '-a', 'a-', 'a'.repeat(31)])
      t.match(await failure(`${join} --name=${name}`), `--name: "${name}" must be up to 30 lowercase`);
    t.equal(await failure(`${join} --name a --label =x`), '--label: "=x" is not KEY=VALUE');
    t.match(await failure('clusters join nonsense --name a'), 'this is not an invitation');
    t.strictSame(await addons(), { multicluster: 'enabled' }, 'a mistake changes nothing');
    for (const verb of ['leave', 'agent']) t.match(await failure(`clusters ${verb}`), /^this cluster has no parent/);

    t.equal(
      await output(`${join} --name shop-7 --label region=north=1 --label bare= --id u1 --parent-namespace own`),
      "This cluster has joined as shop-7. The parent's administrators access it with the role cluster-admin.\n",
    );
    t.hasStrict(sent('POST', `${hub}/registrations`)[0]?.body, {
      spec: {
        clusterId: 'u1',
        clusterName: 'shop-7',
        clusterNamespace: 'own',
        clusterLabels: { region: 'north=1', bare: '' },
      },
    });
    t.strictSame([sent('GET', child).length, (await addons())?.['multicluster-agent']], [1, 'enabled']);
    t.equal(
      await output('clusters leave'),
      'This cluster has left its parent. What was deployed keeps running; --remove-work deletes it.\n',
    );
    t.strictSame(
      [
        sent('DELETE', child).length,
        (await addons())?.['multicluster-agent'],
        (await client.resource(clusterRoleBindings).list({})).items,
      ],
      [1, 'disabled', []],
    );
    t.equal(
      await output('clusters leave --remove-work --force'),
      'This cluster has left its parent. What was deployed is deleted.\n',
    );
  },
);

void t.test(
  'clusters join tells a non-Flotilla cluster how to run the agent, and leave --force succeeds even if the parent refuses',
  async (t) => {
    const { invite, addons, routes, kubeconfig, sent } = await serveParent(t);
    const join = `clusters join ${await invite()} --name shop-7 --admin-role none`;
    routes.set('/version', { gitVersion: 'v1.34.0' });
    t.equal(
      await output(join),
      `This cluster has joined as shop-7. The parent's administrators access it with no role.\nNow keep its agent running:\n\nflotilla clusters agent --kubeconfig ${kubeconfig}\n`,
    );
    t.strictSame(sent('GET', child), []);
    routes.set(child, refuse(403, 'Forbidden'));
    t.equal(await failure('clusters leave'), 'Forbidden\n--force leaves without notifying the parent');
    t.match(
      await output('clusters leave --force'),
      /\nTo revoke its credential, run this in the parent: flotilla clusters remove shop-7\n$/,
    );
    t.strictSame(await addons(), { multicluster: 'enabled' });
  },
);

void t.test(
  "the `flotilla clusters` subcommands list and remove child clusters, print a child's kubeconfig, and delete object templates from the parent cluster",
  async (t) => {
    const { routes, url, sent } = await serveParent(t);
    t.equal(
      await output('clusters list'),
      'No children. `flotilla clusters invite` prints the command that joins a child cluster.\n',
    );
    const cluster = (name: string, status?: object, spec = {}, labels?: object) => ({
      metadata: { name, namespace: 'own', labels },
      spec: { clusterId: 'u1', ...spec },
      status,
    });
    const report = {
      conditions: conditions('True'),
      k8sVersion: 'v1.34',
      allocatable: { cpu: '4', memory: '8Gi' },
      nodeStatistics: { readyNodes: 4, notReadyNodes: 2, unknownNodes: 1 },
    };
    routes.set(
      children,
      buildListObject(
        cluster('shop-7', report, {}, { a: '1', b: '2', 'clusters.clusternet.io/cluster-id': 'u1' }),
        cluster('a'),
        cluster('b', { conditions: conditions('Unknown') }),
        cluster('c', { conditions: conditions('True') }, { taints: [{ key: 'clusters.clusternet.io/unschedulable' }] }),
      ),
    );
    t.strictSame(rows(await output('clusters list')), [
      'NAME | STATUS | VERSION | NODES | CPU | MEMORY | NAMESPACE | LABELS',
      'a | Joining | own',
      'b | Unknown | own',
      'c | Lost | own',
      'shop-7 | Ready | v1.34 | 4/7 | 4 | 8Gi | own | a=1,b=2',
    ]);
    const visit = {
      clusters: [{ cluster: { server: `${url}${hub}/sockets/shop-7/proxy/direct` } }],
      users: [{ user: { token: 'secret-token' } }],
    };
    t.hasStrict(JSON.parse(await output('clusters kubeconfig shop-7')), visit);
    t.match(await failure('clusters kubeconfig x'), 'there is no child x');

    const file = write('map.json', { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } });
    for (const words of ['remove shop-7', `apply -f ${file}`, `delete -f ${file}`])
      t.match(await failure(`clusters ${words}`), 'add-on is disabled', words);
    for (const path of [hub, `${hub}/`]) routes.set(path, {});
    const template = (name: string) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } });
    const templates = '/apis/shadow/v1alpha1/namespaces/default/configmaps';
    for (const name of ['a', 'b']) routes.set(`${templates}/${name}`, template(name));
    t.match(
      await output(`clusters delete -f ${file} -f ${write('b.json', template('b'))}`),
      /\/b deleted\n.*\/a deleted\n$/,
    );
    t.equal(
      await output('clusters remove shop-7'),
      'cluster shop-7 is removed, and its credential is revoked. Its workloads keep running.\n',
    );
    t.equal(sent('DELETE', child).length, 1);
    routes.set(children, refuse(403, 'Forbidden'));
    t.hasStrict(JSON.parse(await output('clusters kubeconfig shop-7')), visit, 'a visitor need not see the list');
  },
);
