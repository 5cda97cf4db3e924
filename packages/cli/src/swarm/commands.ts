/** Defines the `flotilla docker-env` command and its flags. */
import { resolve } from 'node:path';
import { shellQuote } from '@flotilla/base';
import { adminKubeconfig, readPackageVersion } from '@flotilla/cluster';
import type { Command } from 'commander';
import { type ClusterChoice, chooseKubeconfig, stateOfKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { withChoice } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

interface DockerEnvFlags extends ClusterChoice {
  readonly kubeconfig?: string;
  readonly foreground?: boolean;
  readonly stop?: boolean;
}

export function defineDockerEnv(command: Command, { screen, env, signal }: ProgramContext): void {
  withChoice(command)
    .option(
      '--kubeconfig <file>',
      "use the permissions of this kubeconfig file (default: $KUBECONFIG, or the running cluster's kubeconfig)",
    )
    .option('--foreground', 'serve the Docker API socket in the foreground until Ctrl-C, instead of in the background')
    .option('--stop', 'stop serving the Docker API socket')
    .action(async (flags: DockerEnvFlags) => {
      const { serveEngine, dockerSocketPath, startEngine, stopEngine } = await import('./docker-env.ts');
      const chosen = resolve(chooseKubeconfig({ ...flags, env }));
      // A cluster's two kubeconfigs share one engine for as long as they lead to the same cluster.
      const state = stateOfKubeconfig(chosen);
      const kubeconfig = chosen === state.kubeconfig ? adminKubeconfig(state) : chosen;
      const engine = { kubeconfig, socket: dockerSocketPath(kubeconfig, env), signal };
      const announce = (): void => screen.write(`export DOCKER_HOST=${shellQuote(`unix://${engine.socket}`)}\n`);
      if (flags.foreground === true)
        return serveEngine(engine, { version: readPackageVersion(), onListening: announce });
      if (flags.stop === true) {
        await stopEngine(engine);
        return screen.write('unset DOCKER_HOST\n');
      }
      await startEngine(engine);
      announce();
    });
}
