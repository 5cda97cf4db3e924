/**
 * Starts the service proxy, the DNS server and the ingress controller of a mixed cluster. Each is either Flotilla's or
 * its upstream counterpart: kube-proxy, CoreDNS or Traefik.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { endpointSlices, ingressClasses } from '@flotilla/api';
import type { Maker } from '../../support/control-plane/control-plane.ts';
import { kubeadmConfig, podCidr } from '../../support/control-plane/kubeadm-files.ts';
import type { Daemon } from '../../support/hosts/commands.ts';
import { addOnProgram, kubernetesProgram } from '../../support/programs.ts';
import type { MixedCluster } from './cluster.ts';

/** Creates a kubeconfig with a client certificate for `user`, and returns its path. */
async function kubeconfigOf({ plane, sh }: MixedCluster, user: string): Promise<string> {
  const path = join(plane.hosts.directory, `${user.replaceAll(':', '-')}.conf`);
  await sh('kubeadm kubeconfig user --config "$1" --client-name "$2" >"$3"', kubeadmConfig, user, path);
  return path;
}

export async function startProxy(cluster: MixedCluster, maker: Maker): Promise<Daemon> {
  const { host } = cluster.worker;
  const flags = [`--kubeconfig=${await kubeconfigOf(cluster, 'system:kube-proxy')}`, `--cluster-cidr=${podCidr}`];
  if (maker === 'flotilla') return host.start(['flotilla', 'proxy', ...flags, `--nodeport-addresses=${host.address}`]);
  return host.start([
    kubernetesProgram('kube-proxy'),
    ...flags,
    '--proxy-mode=nftables',
    // The following flags keep kube-proxy from changing settings that affect the whole machine.
    '--conntrack-max-per-core=0',
    '--conntrack-tcp-timeout-established=0',
    '--conntrack-tcp-timeout-close-wait=0',
    `--oom-score-adj=${readFileSync('/proc/self/oom_score_adj', 'latin1').trim()}`,
  ]);
}

/**
 * Starts the DNS server on the control plane's host. It sits behind kubeadm's `kube-dns` Service, and has the
 * permissions that kubeadm gives CoreDNS.
 */
export async function startDns(cluster: MixedCluster, maker: Maker): Promise<Daemon> {
  const { host, api } = cluster.plane;
  await cluster.sh(
    `kubeadm init phase addon coredns --config "$1" --kubeconfig $KUBECONFIG --print-manifest |
      sed 's/^  replicas: .*/  replicas: 0/' | kubectl create -f -`,
    kubeadmConfig,
  );
  await api.resource(endpointSlices).create({
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { namespace: 'kube-system', name: 'on-host', labels: { 'kubernetes.io/service-name': 'kube-dns' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: [host.address] }],
    ports: [
      { name: 'dns', port: 53, protocol: 'UDP' },
      { name: 'dns-tcp', port: 53, protocol: 'TCP' },
    ],
  });
  const kubeconfig = await kubeconfigOf(cluster, 'system:serviceaccount:kube-system:coredns');
  if (maker === 'flotilla')
    return host.start(['flotilla', 'dns', `--kubeconfig=${kubeconfig}`, `--address=${host.address}`]);
  const corefile = `.:53 {\n  errors\n  kubernetes cluster.local in-addr.arpa {\n    kubeconfig ${kubeconfig}\n  }\n}\n`;
  writeFileSync(host.path('/etc/Corefile'), corefile);
  return host.start([addOnProgram('coredns'), '-conf', '/etc/Corefile']);
}

/** Starts the ingress controller, which serves the IngressClass `swap` on port 80 of the worker. */
export async function startIngress(cluster: MixedCluster, maker: Maker): Promise<Daemon> {
  const { host } = cluster.worker;
  await cluster.plane.api.resource(ingressClasses).create({
    apiVersion: 'networking.k8s.io/v1',
    kind: 'IngressClass',
    metadata: { name: 'swap' },
    spec: { controller: `${maker === 'real' ? 'traefik.io' : 'flotilla.dev'}/ingress-controller` },
  });
  if (maker === 'flotilla') {
    const kubeconfig = await kubeconfigOf(cluster, 'flotilla:ingress-controller');
    return host.start(['flotilla', 'ingress', `--kubeconfig=${kubeconfig}`, `--address=${host.address}`]);
  }
  await cluster.sh(`kubectl create clusterrole traefik --verb get,list,watch \
      --resource services,secrets,nodes,endpointslices.discovery.k8s.io,ingresses.networking.k8s.io,ingressclasses.networking.k8s.io
    kubectl create clusterrole traefik-status --verb update --resource ingresses.networking.k8s.io/status
    for role in traefik traefik-status; do kubectl create clusterrolebinding $role --clusterrole $role --user traefik; done`);
  const flags = [
    '--global.checknewversion=false',
    '--entrypoints.web.address=:80',
    `--providers.kubernetesingress.ingressendpoint.ip=${host.address}`,
  ];
  return host.start([addOnProgram('traefik'), ...flags], {
    env: { KUBECONFIG: await kubeconfigOf(cluster, 'traefik') },
  });
}
