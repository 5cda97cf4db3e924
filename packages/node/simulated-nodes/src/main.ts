/** Defines the daemon that runs simulated nodes, which register with the API server but run no containers. */
import { OperatingError, type OptionTable } from '@flotilla/base';
import { simulatedNodesOptions } from './options.ts';
import { startSimulatedNodes } from './start.ts';
import { clientFlags, startWithClient } from '@flotilla/api-client/daemon';
import { type Daemon, daemonMain, parseLogLevel } from '@flotilla/base/daemon';

const table = { ...simulatedNodesOptions, ...clientFlags } as const satisfies OptionTable;

export const daemon: Daemon<typeof table> = {
  flags: table,
  async start(flags, { logger }) {
    const { simulate: count, zones } = flags;
    if (count === undefined) throw new OperatingError('INVALID_OPTIONS', '--simulate N is required: how many nodes');
    const clientOptions = {
      kubeconfig: flags.kubeconfig,
      transport: flags['api-transport'],
      fieldManager: 'flotilla-nodes',
    };
    return await startWithClient(clientOptions, (client) =>
      Promise.resolve(
        startSimulatedNodes({
          client,
          count,
          adopts: flags.adopt,
          namePrefix: flags['name-prefix'],
          ...(zones && { zones }),
          leaseDurationSeconds: flags['node-lease-duration-seconds'],
          cpu: flags.cpu,
          memory: flags.memory,
          maxPods: flags['max-pods'],
          logger: logger(parseLogLevel(flags['log-level'])),
        }),
      ),
    );
  },
};

export const main = daemonMain('nodes', daemon);
