/** Defines the `flotilla apiserver` daemon: its flags and how it starts the API server. */
import type { StatusReport } from '@flotilla/api';
import { type FileSource, diskFiles, recordFiles } from './config/file-source.ts';
import type { ApiServerOptions } from './server/options.ts';
import { rememberProgram, startPrimary, startWorker } from './server/processes.ts';
import { apiServerOptionTable, apiServerOptions } from './server/flags.ts';
import { type RunningApiServer, startApiServer } from './server/start.ts';
import { type Clock, OperatingError, type OptionTable } from '@flotilla/base';
import { type Daemon, daemonMain, logLevelOption, parseLogLevel, tuneForServer } from '@flotilla/base/daemon';

const table = {
  ...apiServerOptionTable,
  'cluster-state-dir': {
    kind: 'string',
    placeholder: 'DIRECTORY',
    help: 'State directory whose kubeconfig /flotilla/status and /metrics/findings use to check the cluster. Default: these paths are not served',
  },
  'worker-of': {
    kind: 'string',
    placeholder: 'HOST:PORT',
    help: 'Only serve the connections that the parent process accepts there; a busy server starts such workers itself',
  },
  'log-level': logLevelOption,
} as const satisfies OptionTable;

/** The additions of the program that runs the API server. */
export interface ApiServerHost {
  /** The directory with the bundled dashboard. Default: none is served. */
  readonly dashboardDirectory?: string;
  /** The script that runs `apiserver`, and a file that every upgrade replaces. Default: there is only one process. */
  readonly program?: { readonly command: string; readonly bundle: string };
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

export function createApiServerDaemon(host: ApiServerHost = {}): Daemon<typeof table> {
  const { checkCluster, dashboardDirectory, program } = host;
  return {
    flags: table,
    async start(flags, context) {
      const { clock } = context;
      const { 'cluster-state-dir': stateDirectory, processes: fixedSize, 'worker-of': primary } = flags;
      if (stateDirectory !== undefined && !checkCluster)
        throw new OperatingError('INVALID_OPTIONS', '--cluster-state-dir needs the flotilla command');
      if ((fixedSize ?? 1) > 1 && !program)
        throw new OperatingError('INVALID_OPTIONS', '--processes needs the flotilla command');
      if (primary !== undefined && !process.send)
        throw new OperatingError('INVALID_OPTIONS', '--worker-of is only for processes that an API server starts');
      const readOptions = async (source: FileSource): Promise<ApiServerOptions> => ({
        ...(await apiServerOptions(flags, source)),
        flags,
        ...(primary === undefined && { cacheWarmUpDelayMs }),
        ...(dashboardDirectory !== undefined && { dashboardDirectory }),
        checkCluster:
          stateDirectory === undefined
            ? undefined
            : checkCluster &&
              ((signal: AbortSignal) => checkCluster({ stateDirectory, address: server.address, clock, signal })),
        logger: context.logger(parseLogLevel(flags['log-level'])),
      });
      const start = async (): Promise<RunningApiServer> => {
        if (primary !== undefined) return startWorker(readOptions, primary);
        if (!program || fixedSize === 1) return startApiServer(await readOptions(diskFiles));
        const assertSameProgram = rememberProgram(program.bundle);
        const { source, getReading } = recordFiles();
        const plan = { command: program.command, flags, getReading, assertSameProgram, fixedSize };
        return startPrimary(await readOptions(source), plan, context);
      };
      const server: RunningApiServer = await start();
      const { stopped, accept, address } = server;
      return { stopped, accept, close: () => server.close(), outputs: { apiServerAddress: address } };
    },
    tuneProcess: tuneForServer,
  };
}

/** The program on its own, without a host. */
export const main = daemonMain('apiserver', createApiServerDaemon());
