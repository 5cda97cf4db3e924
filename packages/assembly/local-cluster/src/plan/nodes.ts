/**
 * Extends the standard kubelet and proxy plans for a local cluster. Their credentials are issued by the supervisor, and
 * they run in their node's network namespace.
 */
import {
  type Addition,
  type CertificateSpec,
  type ClusterSpec,
  type Identity,
  type PlannedKubeletOptions,
  type PlannedProxyOptions,
  clusterCertificateFiles,
  componentKubeconfigPath,
} from '@flotilla/cluster';
import type { LocalInput } from './localhost.ts';

export const nodeIdentity = (name: string) =>
  ({ id: `kubelet-${name}`, user: `system:node:${name}`, group: 'system:nodes', onNode: true }) as const;

const servingId = (name: string): string => `kubelet-${name}-serving`;

export function kubeletIdentities({ machines }: ClusterSpec): readonly Identity[] {
  return machines.flatMap(({ name, worker, absence }) => (worker && absence !== 'removed' ? nodeIdentity(name) : []));
}

export function kubeletCertificates({ machines }: ClusterSpec): readonly CertificateSpec[] {
  return machines.flatMap(({ name, worker }): readonly CertificateSpec[] => {
    if (!worker) return [];
    const { user: commonName, group: organization } = nodeIdentity(name);
    const hosts = [name, 'localhost', ...worker.certSans];
    return [{ id: servingId(name), subject: { commonName, organization }, purpose: { type: 'server', hosts } }];
  });
}

function sandboxOptions({ spec, state, outputs }: LocalInput): PlannedKubeletOptions {
  return {
    runtime: 'sandbox',
    'sandbox-namespaces': outputs.namespaces?.pid,
    'cluster-state-dir': state.root,
    'resolv-conf': state.resolver,
    'cluster-dns': spec.sandbox?.dns ? [spec.sandbox.dns.address] : [],
    'allow-localhost-registries': true,
    'registry-proxy': outputs.namespaces?.registryProxy,
  };
}

export const proxyIdentity: Identity = { id: 'proxy', user: 'system:kube-proxy', onNode: true };

export function extendKubelet(input: LocalInput): Addition<PlannedKubeletOptions> {
  const {
    spec: { runtime },
    state,
    machine,
    outputs,
  } = input;
  const serving = clusterCertificateFiles(input, servingId(machine.name));
  return {
    options: {
      kubeconfig: componentKubeconfigPath(input, nodeIdentity(machine.name)),
      ...(runtime.type === 'process' ? { 'runtime-advice': runtime.advice } : sandboxOptions(input)),
      'local-volume-directory': state.volumes,
      'project-paths-file': state.projectPaths,
      'tls-cert-file': serving.certificate,
      'tls-private-key-file': serving.key,
    },
    enter: outputs.namespaces?.enterNode(machine.name),
    // The kubelet waits for `node-settings`, so that no pod is scheduled to the node before its taints are set.
    waitsFor: ['late-networks', ...(machine.worker?.settings ? ['node-settings'] : [])],
    // The kubelet stops before the host's proxy and ingress controller, so that terminating pods can finish their
    // requests.
    uses: ['host-proxy', 'ingress'],
  };
}

export function extendProxy(input: LocalInput): Addition<PlannedProxyOptions> {
  return {
    options: {
      kubeconfig: componentKubeconfigPath(input, proxyIdentity),
      ...(input.spec.sandbox && { 'status-ports': true }),
    },
    enter: input.outputs.namespaces?.enterNode(input.machine.name),
    waitsFor: ['late-networks'],
  };
}
