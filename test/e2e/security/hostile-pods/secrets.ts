/**
 * Checks that Secret volumes are stored in memory, and that no file on disk outside the store contains a Secret's
 * value.
 */
import { randomUUID } from 'node:crypto';
import { readdirSync } from 'node:fs';
import type { Test } from 'tap';
import { secrets } from '@flotilla/api';
import { adminClient, isReady, kubectlOutput, pollApi } from '../../../support/objects.ts';
import { type Arena, filesWith, launch, podUntil } from './arena.ts';

const tokenDirectory = '/var/run/secrets/kubernetes.io/serviceaccount';

export async function checkSecrets(t: Test, arena: Arena): Promise<void> {
  const { cluster } = arena;
  const [value, argument] = [randomUUID(), randomUUID()];
  const client = await adminClient(cluster);
  const metadata = { name: 'password', namespace: cluster.namespace };
  await client
    .resource(secrets)
    .create({ apiVersion: 'v1', kind: 'Secret', metadata, stringData: { value, argument } });
  const name = await launch(arena, {
    attack: ['idle', '$(argument)'],
    container: {
      envFrom: [{ secretRef: { name: 'password' } }],
      volumeMounts: [{ name: 'secret', mountPath: '/secret' }],
    },
    spec: { volumes: [{ name: 'secret', secret: { secretName: 'password' } }] },
  });
  await podUntil(arena, name, isReady);
  const script = `echo $value; cat /secret/value; echo; stat -f -c %T /secret ${tokenDirectory}`;
  const look = () => cluster.kubectl('exec', name, '--', 'sh', '-c', script);
  const expected = `${value}\n${value}\ntmpfs\ntmpfs\n`;
  t.equal((await look()).stdout, expected, 'the pod has the Secret, and its volumes are in memory');
  // The remaining checks do not apply to containerd, which writes each container's environment to its database on disk.
  if (arena.kind === 'containerd') return;

  const token = await kubectlOutput(cluster, 'exec', name, '--', 'cat', `${tokenDirectory}/token`);
  const onDisk = () => [value, argument, token].flatMap((text) => filesWith(text, cluster.directory, cluster.state));
  t.same(onDisk(), [], 'no file has the value, an argument made of it, or the token');
  const commandLines = readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid))
    .map((pid) => `/proc/${pid}/cmdline`);
  t.same(filesWith(value, ...commandLines), [], 'no command line has the value');

  const kubelet =
    cluster.running().processes.find((one) => one.name.includes('node-1') && one.pid !== undefined)?.name ?? '';
  const before = cluster.pidOf(kubelet);
  cluster.kill(kubelet);
  await cluster.untilBack(kubelet, before);
  await pollApi('the next kubelet runs commands', async () => (await look()).code === 0);
  t.equal((await look()).stdout, expected, 'so it is under the next kubelet');
  t.same(onDisk(), []);

  const [inMemory] = filesWith(value, '/dev/shm');
  t.ok(inMemory, 'the search finds the value in memory');
  await kubectlOutput(cluster, 'delete', 'pod', name);
  await pollApi('the value has left memory with its pod', () =>
    Promise.resolve(filesWith(value, '/dev/shm').length === 0),
  );
}
