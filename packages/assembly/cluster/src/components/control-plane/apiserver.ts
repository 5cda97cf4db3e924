import { apiServerOptionTable, apiServerOptions, startApiServer } from '@flotilla/apiserver';
import type { OptionTable } from '@flotilla/base';
import { packageFiles } from '../../package-files.ts';
import { type Daemon, parseLogLevel, logLevelOption } from '../../manager/component.ts';
import { tuneForServer } from '../v8-flags.ts';

export { apiServerOptionTable, apiServerOptions };

const table = { ...apiServerOptionTable, 'log-level': logLevelOption } as const satisfies OptionTable;

export const apiServer: Daemon<typeof table> = {
  flags: table,
  async start(flags, { logger }) {
    const server = await startApiServer({
      ...(await apiServerOptions(flags)),
      dashboardDirectory: packageFiles.dashboard,
      logger: logger(parseLogLevel(flags['log-level'])),
    });
    const { stopped, accept, address } = server;
    return { stopped, accept, close: () => server.close(), outputs: { apiServerAddress: address } };
  },
  tuneProcess: tuneForServer,
};
