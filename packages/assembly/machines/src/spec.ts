/**
 * Converts a machine's record into the cluster spec for that single machine. `init` and `join` differ only in the
 * record that they write.
 */
import { isIPv6 } from 'node:net';
import { join } from 'node:path';
import { ipAddressIn } from '@flotilla/base';
import {
  type ApiServerSpec,
  type ClusterSpec,
  type MachineRecord,
  type ServerRole,
  type StateDirectory,
  type StoreSpec,
  type Timings,
  certificateFiles,
  clusterKeyFiles,
  encryptionFile,
  kubeletAuthority,
  loopback,
  serviceOffsets,
  stateDirectoryAt,
} from '@flotilla/cluster';
import { metricsPorts } from '@flotilla/api-client/daemon';
import { type MachineConfig, configuredTimings, defaultMachineConfig } from './config/machine-config.ts';

/**
 * The fixed name of every cluster that is created with `flotilla init`. It is part of the subjects of the cluster's
 * CAs.
 */
const machineClusterName = 'flotilla';

export const machinePorts = {
  api: 6443,
  balancer: 6444,
  storeClients: 2379,
  storePeers: 2380,
  kubelet: 10250,
} as const;

/** A server's scheduler and controller manager are named after their machine, with these prefixes. */
export const replicaPrefixes = { scheduler: 'scheduler-', controllers: 'controllers-' } as const;

/**
 * The default timings of a cluster that `flotilla init` creates. docs/reference/divergence/machines.md compares them
 * with Kubernetes' defaults.
 *
 * A node renews its Lease every 4 s, so a node that is paused for 10 s is silent for at most 14 s, which is within the
 * grace period of 16 s. If a machine that runs all the leaders dies, others take over in 2 s. A full grace period
 * follows, so that machine's pods are evicted after 18 s.
 */
export const machineTimings: Timings = {
  electionTtlSeconds: 6,
  monitorGraceSeconds: 16,
  podEvictionSeconds: 0,
  notReadyEvictionSeconds: 60,
  pressureTransitionSeconds: 30,
  shutdownGraceSeconds: 0,
};

/** The cluster spec of one machine. It does not list other machines, because they can join and leave at any time. */
export interface MachineSpec extends ClusterSpec {
  /** Port of the API load balancer on the machine's loopback. */
  readonly balancerPort: number;
  /** ClusterIP of the Service `kube-dns`. */
  readonly dnsAddress: string;
  /** The name of the network interface that has the machine's address. */
  readonly interface: string;
  /** The addresses at which clients reach the machine through NAT, and those of a server's that are IPv6. */
  readonly externalAddresses: readonly string[];
  readonly isBehindNat: boolean;
  /** True if the pod network is Flotilla's, whatever CNI configuration the machine has. */
  readonly ignoresCni: boolean;
  readonly virtualAddress: string | undefined;
  readonly config: MachineConfig;
  /**
   * Why the config file was rejected. Set only if `config` is the previously accepted config instead of the current
   * file.
   */
  readonly configProblem?: string | undefined;
}

/** The ID of the node's credential, which all node components on a machine share. */
export const nodeCredentialId = 'node';

export interface MachineSpecOptions extends Pick<ClusterSpec, 'stateDirectory'> {
  /** The addresses of the servers that this machine knows about, possibly including its own. */
  readonly servers: readonly string[];
  /**
   * Additional SANs for the API server's certificate: the machine's host name, its addresses, and a name that encodes
   * the cluster's generation (a number that increases with each restore).
   */
  readonly ownNames: readonly string[];
  /** The connection settings of the external etcd, if the cluster uses one. */
  readonly datastore: Extract<StoreSpec, { type: 'external' }> | undefined;
  /** The machine's config. Default: the settings of a machine that has no config file. */
  readonly config?: MachineConfig;
}

export function machineSpec(record: MachineRecord, options: MachineSpecOptions): MachineSpec {
  const { nodeName: name, address, settings } = record;
  const { stateDirectory, servers, ownNames, datastore, config = defaultMachineConfig() } = options;
  const { podCidr, serviceCidr, virtualAddress } = settings;
  const externalAddresses = [...new Set([...(record.externalAddresses ?? []), ...config.externalAddresses])];
  const worker = { kubeletPort: machinePorts.kubelet, certSans: [] };
  const [scheduler, controllers] = [replicaPrefixes.scheduler + name, replicaPrefixes.controllers + name];
  const server: ServerRole = {
    member: datastore ? undefined : { name, clientPort: machinePorts.storeClients, peerPort: machinePorts.storePeers },
    apiServer: { name: 'apiserver', port: machinePorts.api },
    scheduler: { name: scheduler },
    controllers: { name: controllers },
  };
  const certSans = [
    address,
    name,
    loopback,
    ipAddressIn(serviceCidr, serviceOffsets.api),
    ...ownNames,
    ...record.tlsSans,
    ...externalAddresses,
    ...(virtualAddress === undefined ? [] : [virtualAddress]),
  ];
  return {
    name: machineClusterName,
    stateDirectory,
    machines: [{ name, address, worker, ...(record.role === 'server' && { server, isAdmin: true }) }],
    store: datastore ?? {
      type: 'replicated',
      tls: true,
      ...config.store,
      joins: record.initialCluster,
      otherMembers: servers.filter((other) => other !== address),
      prefersFirst: true,
    },
    authentication: 'certificates',
    pki: { keepsAuthorities: true, extraAuthorities: [kubeletAuthority], hasEncryptionKey: true },
    adminKubeconfig: {
      usesServiceName: true,
      ...(virtualAddress !== undefined && { server: `https://${virtualAddress}:${machinePorts.api}` }),
    },
    apiServer: {
      certSans: [...new Set(certSans)],
      options: {
        ...apiServerOptions(stateDirectoryAt(stateDirectory), address),
        ...(externalAddresses.some((one) => isIPv6(one)) && { 'bind-address': '::' }),
      },
      flags: config.apiServerFlags.map((flag) => flag.replaceAll('{name}', name)),
    },
    balancerPort: machinePorts.balancer,
    discoversReplicas: true,
    controllers: config.rebalance ? ['*', 'rebalance-controller'] : ['*'],
    runtime: { ...record.runtime, keepPods: true },
    network: { podCidr, serviceCidr },
    dnsAddress: ipAddressIn(serviceCidr, serviceOffsets.dns),
    interface: record.interface,
    externalAddresses,
    isBehindNat: record.isBehindNat === true,
    ignoresCni: record.ignoresCni === true,
    virtualAddress,
    metricsPorts: {
      [scheduler]: metricsPorts.scheduler,
      [controllers]: metricsPorts.controllers,
      [`${name}-proxy`]: metricsPorts.proxy,
      dns: metricsPorts.dns,
    },
    config,
    timings: configuredTimings(config, machineTimings),
    supervision: { processes: 'grouped', restart: true, retriesStart: true, logFiles: true },
  };
}

/**
 * Returns the API server options for a server. The API server listens on all addresses, and restricts each node to the
 * access that it needs.
 */
function apiServerOptions({ pki, sharedImages }: StateDirectory, address: string): ApiServerSpec['options'] {
  return {
    'bind-address': '0.0.0.0',
    'advertise-address': address,
    'enforce-node-identities': true,
    'enable-admission-plugins': ['NodeIsolation', 'ServiceIsolation'],
    'encryption-provider-config': join(pki, encryptionFile),
    'kubelet-certificate-authority': certificateFiles(pki, kubeletAuthority).certificate,
    'server-keys-dir': pki,
    'server-keys': clusterKeyFiles,
    'shared-images-dir': sharedImages,
  };
}
