/** Tests that run the upstream kubeadm and kubelet binaries against a cluster that `flotilla init` created. */
import { X509Certificate, createPublicKey } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { signCertificate } from '@flotilla/base/certificate-signing';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { joinWorker } from '../../support/control-plane/worker.ts';
import { busyboxImage } from '../../support/hosts/containers.ts';
import type { Host } from '../../support/hosts/host.ts';
import type { Hosts } from '../../support/hosts/hosts.ts';
import { kubernetesProgram } from '../../support/programs.ts';

interface KubeadmCluster {
  readonly hosts: Hosts;
  readonly server: Host;
  readonly api: ApiClient;
}

const clientPair = '/var/lib/kubelet/pki/kubelet-client-current.pem';

const asAdmin = (server: Host, program: string, words: string): Promise<string> =>
  server.sh(`"$1" --kubeconfig /var/lib/flotilla/kubeconfig ${words}`, kubernetesProgram(program));

export async function testKubeadmTokens(t: Test, server: Host): Promise<void> {
  const kubeadm = (words: string): Promise<string> => asAdmin(server, 'kubeadm', words);
  const [, own = '', hash] = /:(\w{6}\.\w{16})@.*\/(\S+)$/.exec(await server.sh('flotilla token create')) ?? [];
  const command = await kubeadm('token create --print-join-command');
  t.match(command, `kubeadm join ${server.address}:6443 `);
  t.match(command, `--discovery-token-ca-cert-hash ${hash}`);
  const [, theirs = ''] = /--token (\w{6})/.exec(command) ?? [];
  t.match(await kubeadm('token list'), own);
  t.match(await server.sh('flotilla token list'), new RegExp(`^${theirs} +worker +20`, 'm'));
  await kubeadm(`token delete ${own}`);
  await server.sh('flotilla token revoke "$1"', theirs);
  t.notMatch(await kubeadm('token list'), new RegExp(`${own}|${theirs}`));
}

/** Adds a host that runs containerd and the upstream kubelet, and joins it to the cluster with `kubeadm join`. */
export async function joinRealKubelet({ hosts, server, api }: KubeadmCluster, name: string) {
  const joinCommand = await asAdmin(server, 'kubeadm', 'token create --print-join-command');
  return joinWorker({ hosts, api, joinCommand, name, kubelet: 'real' });
}

export async function testKubeadmJoin(t: Test, cluster: KubeadmCluster): Promise<void> {
  const { server, api } = cluster;
  const { host: worker, joined, restart } = await joinRealKubelet(cluster, 'real');
  const { name } = worker;
  t.match(joined, 'This node has joined the cluster');
  const containers = [{ name: 'c', image: busyboxImage, command: ['sh', '-c', 'echo hello; sleep 1000'] }];
  const spec = { nodeSelector: { 'kubernetes.io/hostname': name }, containers, terminationGracePeriodSeconds: 0 };
  const metadata = { namespace: 'default', name: 'on-real-kubelet' };
  await api.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
  const hasLogs = async () => (await asAdmin(server, 'kubectl', `logs ${metadata.name} 2>&1 || true`)) === 'hello';
  await until("a pod runs, and the API server trusts the kubelet's serving certificate", hasLogs, { pauseMs: 500 });

  const readPair = (): Promise<string> => worker.sh('cat "$1"', clientPair);
  const keyOf = (pair: string): string => createPublicKey(pair).export({ type: 'spki', format: 'pem' }).toString();
  const first = await readPair();
  writeFileSync(worker.path('/run/aged.pem'), await nearlyExpired(first, { server, name }));
  await restart(() => worker.sh('cat /run/aged.pem >"$1"', clientPair));
  await until('the kubelet has rotated its key', async () => keyOf(await readPair()) !== keyOf(first));
  const getNode = async (): Promise<string> =>
    worker.sh(
      '"$1" --kubeconfig /etc/kubernetes/kubelet.conf get node real -o name 2>&1 || true',
      kubernetesProgram('kubectl'),
    );
  t.equal(await getNode(), `node/${name}`, 'the new key is accepted');
  await until('logs can be read again', hasLogs, { pauseMs: 500 });

  await server.sh('flotilla node remove --force --yes "$1"', name);
  t.match(await getNode(), /logged in|Unauthorized/, "the removed node's key is refused");
  await worker.powerOff();
}

/**
 * Returns a PEM bundle with the private key of `pair` and a new node certificate for that key. The certificate is 99 %
 * through its lifetime.
 */
async function nearlyExpired(
  pair: string,
  { server, name }: { readonly server: Host; readonly name: string },
): Promise<string> {
  const read = (file: string): string => readFileSync(server.path(`/var/lib/flotilla/pki/${file}`), 'utf8');
  const hourMs = 3_600_000;
  const certificate = await signCertificate(
    {
      subject: [
        { type: '2.5.4.10', values: ['system:nodes'] },
        { type: '2.5.4.3', values: [`system:node:${name}`] },
      ],
      alternativeNames: [],
      publicKey: new X509Certificate(pair).publicKey.export({ type: 'spki', format: 'der' }),
      keyUsages: ['digitalSignature'],
      extendedKeyUsages: ['1.3.6.1.5.5.7.3.2'],
      notBefore: new Date(Date.now() - 100 * hourMs),
      notAfter: new Date(Date.now() + hourMs),
    },
    { certificate: read('ca.crt'), key: read('ca.key') },
  );
  return `${certificate}${pair.slice(pair.search(/-----BEGIN [A-Z ]*PRIVATE KEY/))}\n`;
}
