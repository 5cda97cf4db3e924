/** The flags, the client, the health and the metrics of the daemons that are clients of an API server. */
export {
  clientFlags,
  defaultIdentity,
  grpcEngineFlag,
  impersonationFlag,
  leaseDurationFlag,
  parseLeaseSeconds,
  requiredKubeconfig,
  startOwning,
  startWithClient,
  transportNamed,
  withCertificateRenewal,
} from './client.ts';
export { type ReplicaSettings, createReplication, replicaFlags } from './replication.ts';
export { callObserver } from './call-observer.ts';
export { metricsPorts } from './metrics-ports.ts';
export { monitoringFlags, parseMonitoringFlags, readFlag, syncedCheck } from './monitoring.ts';
export { readApiServers, serverStateFiles, splitHostPort } from './server-state.ts';
