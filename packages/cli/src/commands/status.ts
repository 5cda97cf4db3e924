/** `flotilla status`: prints the state of a cluster that is up. */
import { observeCluster, openAdminClients } from '@flotilla/cluster/observe';
import { renderView } from '../view/render.ts';
import { type ClusterChoice, chooseRunning } from './choose-cluster.ts';

export async function clusterStatus(choice: ClusterChoice): Promise<string> {
  const { cluster, configFile, server, brainEndpoints, storeCredential, kubeconfig, processes, ready, pods, pid } =
    chooseRunning(choice);
  const admin = await openAdminClients({ kubeconfig, store: { endpoints: brainEndpoints, tls: storeCredential } });
  try {
    const view = await observeCluster(admin, new AbortController().signal);
    const state = ready ? 'up' : 'starting';
    const head = `cluster ${cluster} (${configFile}) is ${state}: ${server}, supervisor process ${pid}`;
    const sentence = pods === '' ? '' : `\n${pods}`;
    return `${head}${sentence}\n\n${renderView(view, processes)}`;
  } finally {
    admin.close();
  }
}
