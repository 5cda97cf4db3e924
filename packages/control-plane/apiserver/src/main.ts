/** Defines the `flotilla apiserver` daemon: its flags and how it starts the API server. */
import type { StatusReport } from '@flotilla/api';
import { apiServerOptionTable, apiServerOptions } from './server/flags.ts';
import { startApiServer } from './server/start.ts';
import { type Clock, OperatingError, type OptionTable } from '@flotilla/base';
import { type Daemon, daemonMain, logLevelOption, parseLogLevel, tuneForServer } from '@flotilla/base/daemon';

const table = {
  ...apiServerOptionTable,
  'cluster-state-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'State directory whose kubeconfig /flotilla/status and /metrics/findings use to check the cluster. Default: these paths are not served',
  },
  'log-level': logLevelOption,
} as const satisfies OptionTable;

/** The additions of the program that runs the API server. */
export interface ApiServerHost {
  /** The directory with the bundled dashboard. Default: none is served. */
  readonly dashboardDirectory?: string;
  /** Runs the health checks for `--cluster-state-dir`, through the API server at `address`. */
  readonly checkCluster?: (request: CheckRequest) => Promise<StatusReport>;
}

export interface CheckRequest {
  readonly stateDirectory: string;
  readonly address: string;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** The watch caches that nobody has used yet are loaded after this delay, so that they don't slow the cluster's start. */
const cacheWarmUpDelayMs = 15_000;

export function createApiServerDaemon({ checkCluster, dashboardDirectory }: ApiServerHost = {}): Daemon<typeof table> {
  return {
    flags: table,
    async start(flags, { logger, clock }) {
      const { 'cluster-state-dir': stateDirectory } = flags;
      if (stateDirectory !== undefined && !checkCluster)
        throw new OperatingError('INVALID_OPTIONS', '--cluster-state-dir needs the flotilla command');
      const server: Awaited<ReturnType<typeof startApiServer>> = await startApiServer({
        ...(await apiServerOptions(flags)),
        flags,
        cacheWarmUpDelayMs,
        ...(dashboardDirectory !== undefined && { dashboardDirectory }),
        checkCluster:
          stateDirectory === undefined
            ? undefined
            : checkCluster && ((signal) => checkCluster({ stateDirectory, address: server.address, clock, signal })),
        logger: logger(parseLogLevel(flags['log-level'])),
      });
      const { stopped, accept, address } = server;
      return { stopped, accept, close: () => server.close(), outputs: { apiServerAddress: address } };
    },
    tuneProcess: tuneForServer,
  };
}

/** The program on its own, without a host. */
export const main = daemonMain('apiserver', createApiServerDaemon());
