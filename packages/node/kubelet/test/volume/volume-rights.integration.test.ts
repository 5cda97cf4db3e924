/**
 * Tests write permissions on volumes: read-only mounts, `fsGroup` and the ownership of claims. The tests use the
 * sandbox runtime, because they need real mounts.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import {
  configMaps,
  persistentVolumeClaims,
  persistentVolumes,
  secrets,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type PodSpec,
} from '@flotilla/api';
import { main, sh, type KubeletBench } from '../support/kubelet-bench.ts';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { openSandboxKubelet } from '../support/sandbox-kubelet.ts';

const asRoot = { skip: whereAllowed.skip || needs('other users', 'the right to mount').skip };

const accessModes = ['ReadWriteOnce'];
const size = { storage: '1Gi' };
const claimSpec = { accessModes, resources: { requests: size } };

async function outputOf(bench: KubeletBench, name: string, spec: object): Promise<string> {
  await bench.createPod(name, { restartPolicy: 'Never', ...spec } as PodSpec);
  const { status } = await bench.podUntil(name, (pod) => ['Succeeded', 'Failed'].includes(pod.status?.phase ?? ''));
  const { text } = await bench.get(`/containerLogs/default/${name}/main`);
  return `${status?.containerStatuses?.[0]?.state?.terminated?.message ?? ''}${text}`;
}

/**
 * Creates a bound PersistentVolumeClaim for a new directory, which contains the file `old` with mode 0600.
 * @returns the directory
 */
async function createClaim(bench: KubeletBench, name: string, kind: 'local' | 'hostPath'): Promise<string> {
  const path = join(bench.directory, name);
  mkdirSync(path);
  writeFileSync(join(path, 'old'), '', { mode: 0o600 });
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'Exists' }];
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions }] } };
  const spec = { [kind]: { path }, accessModes, capacity: size, nodeAffinity };
  const volume = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec };
  await bench.client.resource(persistentVolumes).create(volume as PersistentVolume);
  const claims = bench.client.resource(persistentVolumeClaims);
  const metadata = { name, namespace: 'default' };
  const claim = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec: { ...claimSpec, volumeName: name } };
  await claims.create(claim as PersistentVolumeClaim);
  const body = { status: { phase: 'Bound' } };
  await claims.patch(metadata, { type: 'application/merge-patch+json', body }, { subresource: 'status' });
  return path;
}

await t.test(
  'ConfigMap, Secret, downwardAPI, projected and read-only PVC volumes are mounted read-only even if the volumeMount does not set readOnly',
  whereAllowed,
  async (test) => {
    const bench = await openSandboxKubelet(test);
    const metadata = { name: 'one', namespace: 'default' };
    await bench.client.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { a: 'A' } });
    const data = { b: btoa('B') };
    await bench.client.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata, data, type: 'Opaque' });
    await createClaim(bench, 'data', 'local');
    const volumes = [
      { name: 'map', configMap: { name: 'one', items: [] } },
      { name: 'secret', secret: { secretName: 'one' } },
      { name: 'fields', downwardAPI: { items: [] } },
      { name: 'projected', projected: { sources: [] } },
      { name: 'claim', persistentVolumeClaim: { claimName: 'data', readOnly: true } },
      { name: 'open', emptyDir: { medium: 'Memory' } },
    ];
    const volumeMounts = [
      { name: 'secret', mountPath: '/v/map/deep/keys' },
      { name: 'secret', mountPath: '/v/map/b', subPath: 'b' },
      ...volumes.map(({ name }) => ({ name, mountPath: `/v/${name}` })),
    ];
    const script =
      'cd /v; cat map/a map/b map/deep/keys/b; for v in *; do touch $v/new 2>/dev/null && echo " $v"; done';
    const containers = [main(sh(script), { volumeMounts })];
    test.equal(await outputOf(bench, 'writer', { volumes, containers }), 'ABB open\n');
    test.equal(statSync(join(bench.directory, 'pods')).mode & 0o777, 0o700);
  },
);

await t.test(
  'the kubelet applies fsGroup to local volumes once per pod, according to fsGroupChangePolicy',
  asRoot,
  async (test) => {
    const bench = await openSandboxKubelet(test);
    const local = await createClaim(bench, 'local', 'local');
    await createClaim(bench, 'host', 'hostPath');
    const volumes = ['local', 'host'].map((name) => ({ name, persistentVolumeClaim: { claimName: name } }));
    const volumeMounts = volumes.map(({ name }) => ({ name, mountPath: `/${name}` }));
    const containers = [main(sh('stat -c "%g %a" /local/old /host/old'), { volumeMounts })];
    const run = (name: string, fsGroupChangePolicy: string, more: object = {}): Promise<string> =>
      outputOf(bench, name, { securityContext: { fsGroup: 4321, fsGroupChangePolicy }, volumes, containers, ...more });
    test.equal(await run('first', 'OnRootMismatch'), '4321 660\n0 600\n');
    chmodSync(join(local, 'old'), 0o600);
    test.equal(await run('matching', 'OnRootMismatch'), '4321 600\n0 600\n');
    test.equal(await run('always', 'Always'), '4321 660\n0 600\n');
    const initContainers = [main(sh('chmod 600 /local/old'), { name: 'closes', volumeMounts })];
    test.equal(await run('once', 'Always', { initContainers }), '4321 600\n0 600\n');

    const outside = join(bench.directory, 'outside');
    writeFileSync(outside, '', { mode: 0o600 });
    // This Perl loop keeps replacing 50 files with symlinks to `outside` and back, to race with the kubelet's change of
    // group.
    const swap = `$| = 1; print "ready"; while (1) {
    for (1 .. 50) { symlink $ARGV[0], "new"; rename "new", $_ }
    for (1 .. 50) { open my $file, ">", "new"; rename "new", $_ } }`;
    const neighbor = spawn('perl', ['-e', swap, outside], { cwd: local });
    const exited = once(neighbor, 'exit');
    await once(neighbor.stdout, 'data');
    const output = await run('raced', 'Always').finally(() => neighbor.kill());
    await exited;
    test.equal(output, '4321 660\n0 600\n');
    test.match(statSync(outside), { gid: 0, mode: 0o10_0600 }, 'a symlink that replaces a file is not followed');
  },
);

await t.test(
  'an ephemeral volume does not use an existing claim of the same name that the pod does not own',
  whereAllowed,
  async (test) => {
    const bench = await openSandboxKubelet(test);
    await createClaim(bench, 'thief-data', 'local');
    const volumes = [{ name: 'data', ephemeral: { volumeClaimTemplate: { metadata: {}, spec: claimSpec } } }];
    await bench.createPod('thief', { volumes, containers: [main(sh('true'))] } as PodSpec);
    await bench.podUntil('thief', ({ status }) =>
      status?.containerStatuses?.[0]?.state?.waiting?.message?.includes('pod is not owner'),
    );
  },
);
