/** Computes a pod's /etc/resolv.conf from its `dnsPolicy` and `dnsConfig`. */
import type { Pod } from '@flotilla/api';
import type { DNSConfig } from '@flotilla/cri';
import { networkHooks } from '../../docker/hooks.ts';

export interface NodeDns {
  /** IP addresses of the cluster DNS. If empty, pods inherit the node's resolver settings. */
  readonly clusterDns: readonly string[];
  /** The cluster domain, e.g. `cluster.local`. */
  readonly clusterDomain: string;
  /** Returns the node's current resolver settings. */
  readonly node: () => DNSConfig;
}

const clusterOptions = ['ndots:5'];

export function buildDnsConfig(pod: Pod, { clusterDns, clusterDomain, node }: NodeDns): DNSConfig {
  const { metadata, spec } = pod;
  const { dnsPolicy = 'ClusterFirst', dnsConfig = {}, hostNetwork = false } = spec;
  const usesClusterDns = dnsPolicy === 'ClusterFirstWithHostNet' || (dnsPolicy === 'ClusterFirst' && !hostNetwork);
  const domains = [`${metadata.namespace}.svc.${clusterDomain}`, `svc.${clusterDomain}`, clusterDomain];
  const base: DNSConfig =
    dnsPolicy === 'None'
      ? { servers: [], searches: [], options: [] }
      : usesClusterDns && clusterDns.length > 0
        ? {
            servers: clusterDns,
            searches: [...networkHooks.searchDomains(pod, clusterDomain), ...domains, ...node().searches],
            options: clusterOptions,
          }
        : node();
  // The API accepts any text as an option, and a line break would start another setting in resolv.conf.
  const own = (dnsConfig.options ?? []).map(({ name = '', value }) =>
    (value === undefined ? name : `${name}:${value}`).replace(/\p{Cc}/gu, ' '),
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
