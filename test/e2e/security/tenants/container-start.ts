/**
 * Tests of attacks on container startup: leaking a Secret through the error of a failed start, and using a directory
 * that the runtime left open as the working directory.
 */
import { type ContainerStatus, pods } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { busyboxImage } from '../../../support/hosts/containers.ts';
import { type Machine, stateDirectory } from '../../machines/machines.ts';
import type { Tenant, TenantCluster } from './cluster.ts';

const marked = 'qzxhunter2';

/**
 * Runs a pod with the given containers on each of the two machines. Returns the statuses of all containers once each
 * has exited or failed to start.
 */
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
      { pauseMs: 300 },
    );
    return read();
  };
  return (await Promise.all([server, worker].map(run))).flat();
}

export async function testContainerStart(t: Test, cluster: TenantCluster): Promise<void> {
  await t.test(
    "a container that fails to start does not leak a Secret's value into its status, an Event or a log",
    async (t) => {
      const tenant = await cluster.addTenant('secrets');
      const stringData = { plain: marked, binary: `${marked}\0`, long: marked.repeat(30) };
      await tenant.kubectl.apply({ apiVersion: 'v1', kind: 'Secret', metadata: { name: 'marked' }, stringData });
      const env = (key: string) => [{ name: 'VALUE', valueFrom: { secretKeyRef: { name: 'marked', key } } }];
      const mount = (mountPath: string) => [{ name: 'data', mountPath, subPathExpr: '$(VALUE)' }];
      const statuses = await runOnBoth(cluster, tenant, [
        { env: env('binary') },
        { env: env('plain'), command: ['$(VALUE)'] },
        { env: env('long'), volumeMounts: mount('/data') },
        // This mount fails because a directory cannot be mounted on a file. The runtime's error names the source path,
        // which contains the Secret's value.
        { env: env('plain'), volumeMounts: mount('/bin/busybox') },
      ]);
      for (const { state } of statuses) t.match((state?.waiting ?? state?.terminated)?.message, /VALUE/);
      t.notMatch(await tenant.admin('get', 'pods,events', '--output=json'), marked);
      for (const { host, daemon } of [cluster.server, cluster.worker]) {
        const log = await host.sh(`find ${stateDirectory}/logs -type f -exec cat {} +`);
        t.ok(log.length > 0 && !`${log}${daemon.output()}`.includes(marked), `the logs of ${host.name}`);
      }
      await tenant.kubectl('delete', 'pods', '--all');
    },
  );

  await t.test(
    "a container cannot use one of the runtime's open descriptors as its working directory (CVE-2024-21626)",
    async (t) => {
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
    },
  );
}
