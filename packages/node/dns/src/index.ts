/**
 * This package is the cluster's DNS server. It resolves the names of Services and pods, and forwards all other queries
 * to upstream servers.
 */
export { type Found, createZone } from './cluster/zone.ts';
export type { ClusterRecords } from './cluster/records.ts';
export { dnsOptions } from './options.ts';
export { startDnsRelay } from './relay.ts';
export { type ConfiguredNames, hostResolver } from './upstream/host-resolver.ts';
export { type Dns, startDns } from './start.ts';
