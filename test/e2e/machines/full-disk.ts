/** Steps for servers whose disks fill. */
import { randomBytes } from 'node:crypto';
import { configMaps, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import type { Test } from 'tap';
import type { Host } from '../../hosts/host.ts';
import { eventually } from './machines.ts';

/** Appends to the file that is its argument, in ever smaller pieces, and never gives up. */
const fillScript = `: >>"$0"; while :; do for size in 256M 16M 1M 64K 4K; do
  while fallocate --offset "$(stat -c %s "$0")" --length $size "$0" 2>/dev/null; do :; done; done; sleep 0.2; done`;

/** Writes a ConfigMap of 0.9 MB that does not compress. */
export async function writeLargeObject(api: ApiClient, name: string): Promise<void> {
  const data = { value: randomBytes(675_000).toString('base64') };
  await api
    .resource(configMaps)
    .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: 'default', name }, data });
}

const freeKibibytes = async (host: Host): Promise<number> =>
  Number(await host.sh('df --output=avail -k /var/lib | tail -1'));

/** The pod runs as root. It writes to a hostPath volume, so the disk stays full after its eviction. */
export async function testGreedyPod(t: Test, host: Host, api: ApiClient): Promise<void> {
  const metadata = { namespace: 'default', name: 'greedy' };
  const container = {
    name: 'fill',
    image: 'none',
    command: ['sh', '-c', fillScript, '/mnt/ballast'],
    volumeMounts: [{ name: 'disk', mountPath: '/mnt' }],
  };
  const volumes = [{ name: 'disk', hostPath: { path: '/var/lib/greedy', type: 'DirectoryOrCreate' } }];
  await api
    .resource(pods)
    .create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers: [container], volumes } });
  await eventually(
    'the pod has filled the disk',
    async () => (await freeKibibytes(host)) < 1_024 || (await isEvicted()),
  );
  // The kubelet may have been faster than the pod.
  await host.fillDisk();
  for (let i = 0; i < 5; i++) await writeLargeObject(api, `large-${i}`);
  await eventually('the pod is evicted', isEvicted);
  t.match((await api.resource(pods).get(metadata)).status?.message, /ephemeral-storage|DiskPressure/);

  async function isEvicted(): Promise<boolean> {
    return (await api.resource(pods).get(metadata)).status?.reason === 'Evicted';
  }
}
