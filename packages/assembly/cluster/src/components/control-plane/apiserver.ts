/** Defines the `flotilla apiserver` daemon: its flags and how it starts the API server. */
import type { StatusReport } from '@flotilla/api';
import { apiServerOptionTable, apiServerOptions, startApiServer } from '@flotilla/apiserver';
import type { OptionTable } from '@flotilla/base';
import type { CheckContext } from '@flotilla/status';
import { packageFiles } from '../../package-files.ts';
import { type Daemon, parseLogLevel, logLevelOption } from '../../manager/component.ts';
import { type StateDirectory, stateDirectoryAt } from '../../state/state-directory.ts';
import { tuneForServer } from '../v8-flags.ts';

export { apiServerOptionTable, apiServerOptions };

const table = {
  ...apiServerOptionTable,
  'cluster-state-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'State directory whose kubeconfig /flotilla/status and /metrics/findings use to check the cluster. Default: these paths are not served',
  },
  'log-level': logLevelOption,
} as const satisfies OptionTable;

/** A function that runs a cluster's health checks with the administrator's credential and returns the findings. */
export type ClusterCheck = (context: Omit<CheckContext, 'clusterType'>, state: StateDirectory) => Promise<StatusReport>;

/** Timeout for the health checks. It is shorter than the time that `flotilla status` waits for the response. */
const checkTimeoutMs = 12_000;
/** The watch caches that nobody has used yet are loaded after this delay, so that they don't slow the cluster's start. */
const cacheWarmUpDelayMs = 15_000;

export function createApiServer(check: ClusterCheck): Daemon<typeof table> {
  return {
    flags: table,
    async start(flags, { logger, clock }) {
      const checkCluster = async (root: string, signal: AbortSignal): Promise<StatusReport> => {
        const { withOwnServer } = await import('./own-server.ts');
        const state = stateDirectoryAt(root);
        return withOwnServer({ kubeconfig: state.privateKubeconfig, address: server.address }, (clients) =>
          check({ ...clients, timeoutMs: checkTimeoutMs, clock, signal }, state),
        );
      };
      const { 'cluster-state-dir': root } = flags;
      const server = await startApiServer({
        ...(await apiServerOptions(flags)),
        cacheWarmUpDelayMs,
        dashboardDirectory: packageFiles.dashboard,
        checkCluster: root === undefined ? undefined : (signal) => checkCluster(root, signal),
        logger: logger(parseLogLevel(flags['log-level'])),
      });
      const { stopped, accept, address } = server;
      return { stopped, accept, close: () => server.close(), outputs: { apiServerAddress: address } };
    },
    tuneProcess: tuneForServer,
  };
}

export const apiServer = createApiServer(async (context) =>
  (await import('@flotilla/status')).checkLocalCluster(context),
);
