/**
 * Runs the real kubeadm to write certificates, kubeconfigs and static pod manifests to `/etc/kubernetes` on a test
 * host.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import type { Pod } from '@flotilla/api';
import { parse } from 'yaml';
import type { Host } from '../hosts/host.ts';
import { kubernetesProgram } from '../programs.ts';

export const kubeadmConfig = '/etc/kubeadm.yaml';
export const podCidr = '10.244.0.0/16';

export async function writeKubeadmFiles(host: Host): Promise<void> {
  const apiVersion = 'kubeadm.k8s.io/v1beta4';
  const [kubernetesVersion] = (await host.sh('"$1" version -o short', kubernetesProgram('kubeadm'))).split('-');
  const documents = [
    {
      apiVersion,
      kind: 'InitConfiguration',
      localAPIEndpoint: { advertiseAddress: host.address },
      nodeRegistration: { criSocket: 'unix:///run/containerd/containerd.sock' },
    },
    {
      apiVersion,
      kind: 'ClusterConfiguration',
      kubernetesVersion,
      // Use ECDSA, because generating RSA keys would take seconds.
      encryptionAlgorithm: 'ECDSA-P256',
      networking: { podSubnet: podCidr },
      apiServer: { certSANs: ['127.0.0.1'] },
    },
  ];
  writeFileSync(host.path(kubeadmConfig), documents.map((one) => `---\n${JSON.stringify(one)}\n`).join(''));
  await host.sh(
    'for phase in "certs all" "kubeconfig all" "etcd local" "control-plane all"; do "$1" init phase $phase --config "$2"; done',
    kubernetesProgram('kubeadm'),
    kubeadmConfig,
  );
}

/** Returns the container spec from the manifest of a static pod, such as `kube-apiserver`. */
export function staticContainer(host: Host, name: string): Pod['spec']['containers'][number] {
  const pod = parse(readFileSync(host.path(`/etc/kubernetes/manifests/${name}.yaml`), 'utf8')) as Pod;
  const [container] = pod.spec.containers;
  if (container === undefined) throw new Error(`the manifest of ${name} has no container`);
  return container;
}
