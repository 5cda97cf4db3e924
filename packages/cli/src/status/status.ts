/** `flotilla status`: prints the state of a local cluster, of this machine's cluster, or of a kubeconfig's. */
import { systemClock } from '@flotilla/base';
import { observeCluster, openAdminClients } from '@flotilla/cluster/observe';
import { volumeProblems } from '@flotilla/cluster/volume-problems';
import { electionProblems } from '../view/elections.ts';
import { renderView } from '../view/render.ts';
import {
  type ClusterChoice,
  type KubeconfigChoice,
  chooseMachine,
  chooseRunning,
  remoteKubeconfig,
} from '../cluster-choice/choose-cluster.ts';
import { machineContext } from '../machine/machine.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { withClient } from '../cluster-choice/with-client.ts';

export async function statusText(choice: KubeconfigChoice, program: ProgramContext): Promise<string> {
  const state = choice.kubeconfig === undefined ? chooseMachine(choice) : undefined;
  const kubeconfig = choice.kubeconfig ?? remoteKubeconfig(choice);
  if (!state && kubeconfig === undefined) return await localStatus(choice);
  const [{ clusterStatus, machineStatus }, { renderMachines }] = await Promise.all([
    import('@flotilla/machines/maintenance'),
    import('./machines.ts'),
  ]);
  if (state) return renderMachines(await machineStatus(machineContext({ stateDir: state.root }, program)));
  return renderMachines(
    await withClient(kubeconfig ?? '', (api, access) =>
      clusterStatus({ api, access }, { clock: systemClock, signal: program.signal }),
    ),
  );
}

async function localStatus(choice: ClusterChoice): Promise<string> {
  const running = chooseRunning(choice);
  const { cluster, configFile, server, brainEndpoints, storeCredential, kubeconfig, processes, ready, pods, pid } =
    running;
  const admin = await openAdminClients({ kubeconfig, store: { endpoints: brainEndpoints, tls: storeCredential } });
  try {
    const { signal } = new AbortController();
    const view = await observeCluster(admin, signal);
    const state = ready ? 'up' : 'starting';
    const head = `cluster ${cluster} (${configFile}) is ${state}: ${server}, supervisor process ${pid}`;
    const sentence = pods === '' ? '' : `\n${pods}`;
    const ofVolumes = ready ? await volumeProblems({ api: admin.api, clock: systemClock, signal }) : [];
    const problems = [...electionProblems(view, processes), ...(running.problems ?? []), ...ofVolumes]
      .map((problem) => `\n! ${problem}`)
      .join('');
    return `${head}${sentence}${problems}\n\n${renderView(view, processes)}`;
  } finally {
    admin.close();
  }
}
