/** Builds the initial content of `running.json`, the file that describes a running cluster to other commands. */
import { type ClusterInput, listApiServers, apiUrl, clientEndpoints, storeTls } from '../plan/planning.ts';
import { processIdentity } from '../state/process-identity.ts';
import type { RunningCluster } from '../state/running-file.ts';

export function runningRecord(input: ClusterInput, configFile: string): RunningCluster {
  const { spec, state } = input;
  return {
    cluster: spec.name,
    configFile,
    schedulerConfig: spec.schedulerConfig,
    pid: process.pid,
    identity: processIdentity(process.pid) ?? '',
    server: apiUrl(input),
    kubeconfig: state.privateKubeconfig,
    registries: spec.images?.registries,
    storeEndpoints: clientEndpoints(input),
    storeCredential: storeTls(input, 'admin'),
    apiServers: listApiServers(spec).map(({ name, host, port }) => ({ name, endpoint: `${host}:${port}` })),
    ready: false,
    pods: '',
    processes: [],
  };
}
