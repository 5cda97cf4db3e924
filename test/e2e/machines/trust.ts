/**
 * Tests the security properties that can only be checked on real machines. Attacks on the API are tested in
 * `packages/assembly/machines/test/trust.integration.test.ts`.
 */
import type { Test } from 'tap';
import type { Host } from '../../support/hosts/host.ts';
import { skipWithout } from '../../support/programs.ts';
import { testKubeadmJoin, testKubeadmTokens } from './kubeadm.ts';
import { type MachineCluster, stateDirectory as state } from './machines.ts';

export async function testTrust(
  t: Test,
  { hosts, servers: [{ host: server }], worker, api }: MachineCluster,
): Promise<void> {
  await t.test('every listening port of the control plane requires TLS and a credential', (t) =>
    testListeners(t, server),
  );
  await t.test('a worker stores no private key except those of its own kubelet, and no join token', (t) =>
    testWorkerKeys(t, worker.host),
  );
  const skip = skipWithout('kubernetes');
  await t.test("kubeadm token and flotilla token list and delete each other's bootstrap tokens", { skip }, (t) =>
    testKubeadmTokens(t, server),
  );
  await t.test(
    'kubeadm join adds an upstream kubelet to the cluster, and that kubelet rotates its client key',
    { skip },
    (t) => testKubeadmJoin(t, { hosts, server, api }),
  );
}

/**
 * The ports of cluster DNS and of the ingress controller. The scan skips them, because they serve pods and outside
 * clients without a credential.
 */
const dataPlanePorts = new Set(['10053', '10080', '10443']);
const paths = ['/metrics', '/health', '/members', '/pods', '/api/v1/secrets', '/flotilla/members'];

/**
 * Requests several sensitive paths from `origin`, and returns the distinct HTTP status codes. `000` means that there
 * was no response.
 */
async function codesOf(host: Host, origin: string, ...flags: readonly string[]): Promise<readonly string[]> {
  const targets = paths.flatMap((path) => ['-o', '/dev/null', origin + path]);
  const { stdout } = await host.run([
    'curl',
    '-sk',
    '--parallel',
    '--parallel-immediate',
    '-m',
    '30',
    '-w',
    '%{http_code}\n',
    ...flags,
    ...targets,
  ]);
  return [...new Set(stdout.trim().split('\n'))];
}

async function testListeners(t: Test, server: Host): Promise<void> {
  const lines = (await server.sh('ss -Hltnp')).split('\n').filter((line) => line.includes('pid='));
  const listeners = lines.map((line) =>
    (line.split(/\s+/)[3] ?? '').replace(/^(\*|0\.0\.0\.0|\[::\])/, server.address),
  );
  const portOf = (listener: string): string => listener.replace(/.*:/, '');
  const scanned = listeners.filter((listener) => !dataPlanePorts.has(portOf(listener)));
  for (const port of ['2379', '2380', '6443', '6444', '10250'])
    t.ok(scanned.map(portOf).includes(port), `port ${port} is scanned`);
  const asNode = ['--cert', `${state}/nodes/${server.name}/pki/kubelet-client-current.pem`];
  const served = (codes: readonly string[]) => codes.filter((code) => !['000', '401', '403'].includes(code));
  for (const listener of scanned) {
    t.same(served(await codesOf(server, `http://${listener}`)), [], `${listener} without TLS`);
    t.same(served(await codesOf(server, `https://${listener}`)), [], `${listener} without a credential`);
    t.same(
      served(await codesOf(server, `https://${listener}`, ...asNode)),
      [],
      `${listener} with a node's certificate`,
    );
  }
}

async function testWorkerKeys(t: Test, worker: Host): Promise<void> {
  const files = await worker.sh(
    `cd ${state}; grep -rlE 'PRIVATE KEY|aesgcm|flotilla-worker:' . --exclude-dir=pods --exclude-dir=images --devices=skip | sort`,
  );
  const own = ['client', 'server'].map((use) => `./nodes/${worker.name}/pki/kubelet-${use}-current.pem`);
  t.same(files.split('\n'), own);
}
