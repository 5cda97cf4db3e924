/** Shared test steps that fill a server's disk and check that the store still accepts writes. */
import { randomBytes } from 'node:crypto';
import { configMaps, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import type { Test } from 'tap';
import type { Host } from '../../support/hosts/host.ts';
import { eventually } from './machines.ts';

/**
 * A shell script that keeps the disk full. It grows the file named by its argument in ever smaller pieces, and repeats
 * this forever.
 */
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

/**
 * Starts a pod that fills the disk, and checks that the store still accepts writes and that the pod is evicted. The pod
 * runs as root and writes to a hostPath volume, so the disk stays full after the eviction.
 */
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
  // Fill the rest of the disk, because the kubelet may have evicted the pod before the disk was completely full.
  await host.fillDisk();
  for (let i = 0; i < 5; i++) await writeLargeObject(api, `large-${i}`);
  await eventually('the pod is evicted', isEvicted);
  t.match((await api.resource(pods).get(metadata)).status?.message, /ephemeral-storage|DiskPressure/);

  async function isEvicted(): Promise<boolean> {
    return (await api.resource(pods).get(metadata)).status?.reason === 'Evicted';
  }
}
