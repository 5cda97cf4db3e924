/** The program `flotilla apiserver`: the API server, with the dashboard and the health checks of its cluster. */
import type { StatusReport } from '@flotilla/api';
import type { CheckContext } from '@flotilla/status';
import { daemonMain } from '@flotilla/base/daemon';
import { createApiServerDaemon } from '@flotilla/apiserver/main';
import { packageFiles } from '../package-files.ts';
import { type StateDirectory, stateDirectoryAt } from '../state/state-directory.ts';

/** Runs a cluster's health checks with the administrator's credential. */
type ClusterCheck = (context: Omit<CheckContext, 'clusterType'>, state: StateDirectory) => Promise<StatusReport>;

/** Timeout for the health checks. It is shorter than the time that `flotilla status` waits for the response. */
const checkTimeoutMs = 12_000;

export function createApiServer(check: ClusterCheck): ReturnType<typeof createApiServerDaemon> {
  return createApiServerDaemon({
    dashboardDirectory: packageFiles.dashboard,
    program: packageFiles,
    async checkCluster({ stateDirectory, address, ...context }) {
      const { withOwnServer } = await import('./own-server.ts');
      const state = stateDirectoryAt(stateDirectory);
      return withOwnServer({ kubeconfig: state.privateKubeconfig, address }, (clients) =>
        check({ ...clients, ...context, timeoutMs: checkTimeoutMs }, state),
      );
    },
  });
}

export const daemon = createApiServer(async (context) => (await import('@flotilla/status')).checkLocalCluster(context));

export const main = daemonMain('apiserver', daemon);
