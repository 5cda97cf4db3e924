/** Defines the daemon that runs simulated nodes, which register with the API server but run no containers. */
import { OperatingError, type OptionTable } from '@flotilla/base';
import { readSliceTemplates, validateDevices } from './devices.ts';
import { simulatedNodesOptions } from './options.ts';
import { startSimulatedNodes } from './start.ts';
import { clientFlags, startWithClient } from '@flotilla/api-client/daemon';
import { type Daemon, daemonMain, parseLogLevel } from '@flotilla/base/daemon';

const table = { ...simulatedNodesOptions, ...clientFlags } as const satisfies OptionTable;

export const daemon: Daemon<typeof table> = {
  flags: table,
  async start(flags, { logger }) {
    const { simulate: count, zones, devices: file } = flags;
    if (count === undefined) throw new OperatingError('INVALID_OPTIONS', '--simulate N is required: how many nodes');
    const clientOptions = {
      kubeconfig: flags.kubeconfig,
      transport: flags['api-transport'],
      fieldManager: 'flotilla-nodes',
      spreadsWrites: true,
    };
    const templates = file === undefined ? [] : await readSliceTemplates(file);
    return await startWithClient(clientOptions, async (client) => {
      // Let the API server validate the devices once, so that a mistake ends the command.
      if (file !== undefined) await validateDevices(client, `${flags['name-prefix']}trial`, { file, templates });
      return startSimulatedNodes({
        client,
        count,
        adopts: flags.adopt,
        namePrefix: flags['name-prefix'],
        ...(zones && { zones }),
        nodesPerRack: flags['nodes-per-rack'],
        devices: templates,
        leaseDurationSeconds: flags['node-lease-duration-seconds'],
        cpu: flags.cpu,
        memory: flags.memory,
        maxPods: flags['max-pods'],
        logger: logger(parseLogLevel(flags['log-level'])),
      });
    });
  },
};

export const main = daemonMain('nodes', daemon);
