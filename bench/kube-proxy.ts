/**
 * Performance figures that Kubernetes developers have published for kube-proxy, shown next to Flotilla's results. They
 * come from different machines and workloads, and have not been reproduced here.
 */
const pulls = 'https://github.com/kubernetes/kubernetes/pull';

export const kubeProxy = {
  inForce: `kube-proxy, 10,000 services of 2 endpoints after a restart: 40 s with iptables, 194 s with nftables before this change (${pulls}/130119)`,
  changed: `kube-proxy with nftables, one new service beside 10,000: about 141 ms (${pulls}/126013)`,
  connections:
    'kube-proxy, the first packet: about constant with nftables, linear in the services with iptables; numbers in charts only ' +
    '(https://kubernetes.io/blog/2025/02/28/nftables-kube-proxy/)',
  exchanges: 'kube-proxy: we found no figure against a direct connection',
} as const;
