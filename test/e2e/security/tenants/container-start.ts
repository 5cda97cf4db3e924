/** Containers that try to leak a Secret through a failed start, or to start in a directory that the runtime has left open. */
import { type ContainerStatus, pods } from '@flotilla/api';
import type { Test } from 'tap';
import { busyboxImage } from '../../../hosts/containers.ts';
import { type Machine, stateDirectory } from '../../machines/machines.ts';
import { until } from '../../support/until.ts';
import type { Tenant, TenantCluster } from './cluster.ts';

const marked = 'qzxhunter2';

/** Runs a pod with these containers on each machine, and returns their statuses once all have ended or failed. */
async function runOnBoth(
  { api, server, worker }: TenantCluster,
  { name: namespace, kubectl }: Tenant,
  containers: readonly object[],
): Promise<readonly ContainerStatus[]> {
  const run = async ({ host: { name } }: Machine): Promise<readonly ContainerStatus[]> => {
    const spec = {
      nodeName: name,
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 0,
      volumes: [{ name: 'data', emptyDir: {} }],
      containers: containers.map((own, index) => ({
        name: `c${index}`,
        image: busyboxImage,
        command: ['true'],
        ...own,
      })),
    };
    await kubectl.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec });
    const read = async () => (await api.resource(pods).get({ namespace, name })).status?.containerStatuses ?? [];
    const isSettled = ({ state }: ContainerStatus) => (state?.terminated ?? state?.waiting?.message) !== undefined;
    await until(
      `the containers on ${name} have ended`,
      async () => (await read()).filter(isSettled).length === containers.length,
      300,
    );
    return read();
  };
  return (await Promise.all([server, worker].map(run))).flat();
}

export async function testContainerStart(t: Test, cluster: TenantCluster): Promise<void> {
  await t.test('a failed start shows no value of a Secret in a status, an Event or a log', async (t) => {
    const tenant = await cluster.addTenant('secrets');
    const stringData = { plain: marked, binary: `${marked}\0`, long: marked.repeat(30) };
    await tenant.kubectl.apply({ apiVersion: 'v1', kind: 'Secret', metadata: { name: 'marked' }, stringData });
    const env = (key: string) => [{ name: 'VALUE', valueFrom: { secretKeyRef: { name: 'marked', key } } }];
    const mount = (mountPath: string) => [{ name: 'data', mountPath, subPathExpr: '$(VALUE)' }];
    const statuses = await runOnBoth(cluster, tenant, [
      { env: env('binary') },
      { env: env('plain'), command: ['$(VALUE)'] },
      { env: env('long'), volumeMounts: mount('/data') },
      // A directory can't be mounted on a file, and the runtime's error names the source.
      { env: env('plain'), volumeMounts: mount('/bin/busybox') },
    ]);
    for (const { state } of statuses) t.match((state?.waiting ?? state?.terminated)?.message, /VALUE/);
    t.notMatch(await tenant.admin('get', 'pods,events', '--output=json'), marked);
    for (const { host, daemon } of [cluster.server, cluster.worker]) {
      const log = await host.sh(`find ${stateDirectory}/logs -type f -exec cat {} +`);
      t.ok(log.length > 0 && !`${log}${daemon.output()}`.includes(marked), `the logs of ${host.name}`);
    }
    await tenant.kubectl('delete', 'pods', '--all');
  });

  await t.test("a container does not start in a descriptor of the runtime's (CVE-2024-21626)", async (t) => {
    const tenant = await cluster.addTenant('descriptors');
    const directories = ['/tmp', ...[5, 7, 8].map((descriptor) => `/proc/self/fd/${descriptor}`)];
    const statuses = await runOnBoth(
      cluster,
      tenant,
      directories.map((workingDir) => ({ workingDir })),
    );
    const reasons = ['Completed', 'StartError', 'StartError', 'StartError'];
    t.same(
      statuses.map(({ state }) => state?.terminated?.reason),
      [...reasons, ...reasons],
    );
  });
}
