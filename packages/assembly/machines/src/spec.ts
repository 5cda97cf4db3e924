/** Turns a host's record into the spec of that one machine. `init` and `join` differ only in the record that they write. */
import { ipAddressIn } from '@flotilla/base';
import { type ClusterSpec, type ServerRole, type StoreSpec, type Timings, loopback, metricsPorts } from '../../cluster/src/spec.ts';
import type { MachineRecord } from '../../cluster/src/state/machine-record.ts';

/** All clusters of hosts have this name. It is part of the CAs' subjects. */
const machineClusterName = 'flotilla';

export const machinePorts = {
  api: 6443,
  balancer: 6444,
  storeClients: 2379,
  storePeers: 2380,
  kubelet: 10250,
} as const;

/**
 * The profile of `init`. docs/divergence.md compares it with Kubernetes' defaults.
 *
 * A node that is paused for 5 s is silent for at most 7.4 s, because it renews its Lease four times a grace period. When the machine of
 * all leaders dies, the store elects in 2 s and the controllers in 4 s more; a full grace period follows, and pods move after 15 s.
 */
export const machineTimings: Timings = {
  electionTtlSeconds: 4,
  monitorGraceSeconds: 9,
  podEvictionSeconds: 0,
  notReadyEvictionSeconds: 60,
  pressureTransitionSeconds: 30,
  shutdownGraceSeconds: 0,
};

/** Offsets in the Service range, as with kubeadm. */
const [apiService, dnsService] = [1, 10];

export interface MachineSpecOptions extends Pick<ClusterSpec, 'stateDirectory'> {
  /** Addresses of the servers that the machine knows. They may include its own. */
  readonly servers: readonly string[];
  /** The machine's host name, its addresses and the cluster's generation, for the API server's certificate. */
  readonly ownNames: readonly string[];
  /** Present if the cluster runs on an existing etcd. */
  readonly datastore: Extract<StoreSpec, { type: 'external' }> | undefined;
}

export function machineSpec(record: MachineRecord, options: MachineSpecOptions): ClusterSpec {
  const { nodeName: name, address, settings } = record;
  const { stateDirectory, servers, ownNames, datastore } = options;
  const { podCidr, serviceCidr } = settings;
  const host = { apiPort: machinePorts.balancer, otherServers: servers.filter((server) => server !== address) };
  const worker = { kubeletPort: machinePorts.kubelet, certSans: [] };
  const server: ServerRole = {
    member: datastore ? undefined : { name, clientPort: machinePorts.storeClients, peerPort: machinePorts.storePeers },
    apiServer: { name: 'apiserver', port: machinePorts.api },
    scheduler: { name: `scheduler-${name}` },
    controllers: { name: `controllers-${name}` },
  };
  const certSans = [address, name, loopback, ipAddressIn(serviceCidr, apiService), ...ownNames, ...record.tlsSans];
  return {
    name: machineClusterName,
    stateDirectory,
    machines: [{ name, address, host, worker, ...(record.role === 'server' && { server }) }],
    store: datastore ?? {
      type: 'replicated',
      tls: true,
      heartbeatIntervalMs: 200,
      electionTimeoutMs: 1_000,
      joins: record.initialCluster,
    },
    authentication: 'certificates',
    apiServer: { certSans: [...new Set(certSans)] },
    controllers: ['*', 'rebalance-controller'],
    runtime: { ...record.runtime, keepPods: true },
    network: { podCidr, serviceCidr, dns: { address: ipAddressIn(serviceCidr, dnsService), servers: [] } },
    metricsPorts: {
      [`scheduler-${name}`]: metricsPorts.scheduler,
      [`controllers-${name}`]: metricsPorts.controllers,
      [`${name}-proxy`]: metricsPorts.proxy,
      dns: metricsPorts.dns,
    },
    timings: machineTimings,
    supervision: { processes: 'grouped', restart: true, retriesStart: true, logFiles: true },
  };
}
