/** A pod's /etc/resolv.conf has the DNS settings of the cluster, the node or the pod itself, as `dnsPolicy` and `dnsConfig` say. */
import type { Pod } from '@flotilla/api';
import type { DNSConfig } from '@flotilla/cri';

export interface NodeDns {
  /** Addresses of the cluster's DNS; without one pods have what their node has. */
  readonly clusterDns: readonly string[];
  /** E.g. `cluster.local`. */
  readonly clusterDomain: string;
  /** DNS settings of the node itself. */
  readonly node: DNSConfig;
}

const clusterOptions = ['ndots:5'];

export function dnsConfigOf({ metadata, spec }: Pod, { clusterDns, clusterDomain, node }: NodeDns): DNSConfig {
  const { dnsPolicy = 'ClusterFirst', dnsConfig = {}, hostNetwork = false } = spec;
  const asksCluster = dnsPolicy === 'ClusterFirstWithHostNet' || (dnsPolicy === 'ClusterFirst' && !hostNetwork);
  const domains = [`${metadata.namespace}.svc.${clusterDomain}`, `svc.${clusterDomain}`, clusterDomain];
  const base: DNSConfig =
    dnsPolicy === 'None'
      ? { servers: [], searches: [], options: [] }
      : asksCluster && clusterDns.length > 0
        ? { servers: clusterDns, searches: [...domains, ...node.searches], options: clusterOptions }
        : node;
  const own = (dnsConfig.options ?? []).map(({ name = '', value }) =>
    value === undefined ? name : `${name}:${value}`,
  );
  const named = new Set(own.map(nameOf));
  return {
    servers: unique([...base.servers, ...(dnsConfig.nameservers ?? [])]),
    searches: unique([...base.searches, ...(dnsConfig.searches ?? [])]),
    options: [...base.options.filter((option) => !named.has(nameOf(option))), ...own],
  };
}

function nameOf(option: string): string {
  return option.split(':')[0] ?? option;
}

function unique(values: readonly string[]): readonly string[] {
  return [...new Set(values)];
}
