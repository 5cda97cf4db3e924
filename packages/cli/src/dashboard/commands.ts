/** Defines `flotilla dashboard`, which serves the web dashboard through a local proxy and prints its link. */
import { once } from 'node:events';
import { OperatingError } from '@flotilla/base';
import type { Command } from 'commander';
import { chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { type KubeFlags, withKube } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

export function defineDashboard(command: Command, { screen, env, signal }: ProgramContext): void {
  withKube(command)
    .option('--port <number>', 'port on 127.0.0.1; 0 picks a free port', '0')
    .action(async (flags: KubeFlags & { port: string }) => {
      const { startDashboardProxy, whyUnavailable } = await import('./dashboard-proxy.ts');
      const proxy = await startDashboardProxy(chooseKubeconfig({ ...flags, env }), Number(flags.port));
      const problem = await whyUnavailable(proxy);
      if (problem !== undefined) {
        proxy.close();
        throw new OperatingError('DASHBOARD_UNUSABLE', problem);
      }
      const isChosen = command.getOptionValueSource('namespace') === 'cli' || flags.namespace !== 'default';
      const place = isChosen ? `#/?namespace=${encodeURIComponent(flags.namespace)}` : '';
      screen.write(
        `${proxy.link}${place}\n\nAnyone who has this link has your permissions: keep it to yourself. Press Ctrl-C to stop.\n`,
      );
      if (!signal.aborted) await once(signal, 'abort');
      proxy.close();
    });
}
