/** The flags of `flotilla addons`, and of `flotilla docker-env`, which enables one. */
import { resolve } from 'node:path';
import { addons } from '@flotilla/cluster';
import { Argument, type Command } from 'commander';
import { type ClusterChoice, chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { withChoice } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

type AddonsFlags = ClusterChoice & { readonly kubeconfig?: string };

export function addAddonsCommands(program: Command, { screen, env }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const load = () => import('./addons.ts');
  const parent = program.command('addons').description('list, enable and disable add-ons');
  const command = (name: string): Command =>
    withChoice(parent.command(name)).option(
      '--kubeconfig <file>',
      "an administrator's kubeconfig (default: $KUBECONFIG, or that of the running cluster)",
    );

  command('list')
    .description('list the add-ons, and whether each is enabled')
    .action(async (flags: AddonsFlags) => say(await (await load()).list(chooseKubeconfig({ ...flags, env }))));
  for (const verb of ['enable', 'disable'] as const) {
    command(verb)
      .description(`${verb} add-ons on all machines of the cluster`)
      .addArgument(new Argument('<addons...>', 'names of add-ons').choices(addons.map(({ name }) => name)))
      .action(async (names: string[], flags: AddonsFlags) => {
        say(await (await load()).set(chooseKubeconfig({ ...flags, env }), names, `${verb}d`));
      });
  }
}

interface DockerEnvFlags extends ClusterChoice {
  readonly kubeconfig?: string;
  readonly foreground?: boolean;
  readonly stop?: boolean;
}

export function addDockerEnvCommand(program: Command, { screen, env, signal }: ProgramContext, version: string): void {
  withChoice(program.command('docker-env'))
    .description('point `docker stack` and `docker service` at the cluster: eval "$(flotilla docker-env)"')
    .option(
      '--kubeconfig <file>',
      'act with the rights of this kubeconfig (default: $KUBECONFIG, or that of the running cluster)',
    )
    .option('--foreground', 'serve the socket until Ctrl-C, instead of in the background')
    .option('--stop', 'stop serving the socket')
    .action(async (flags: DockerEnvFlags) => {
      const { serveEngine, socketOf, startEngine, stopEngine } = await import('../swarm/docker-env.ts');
      const kubeconfig = resolve(chooseKubeconfig({ ...flags, env }));
      const engine = { kubeconfig, socket: socketOf(kubeconfig, env), signal };
      const announce = (): void =>
        screen.write(`export DOCKER_HOST='unix://${engine.socket.replaceAll("'", "'\\''")}'\n`);
      if (flags.foreground === true) return serveEngine(engine, { version, onListening: announce });
      if (flags.stop === true) {
        await stopEngine(engine);
        return screen.write('unset DOCKER_HOST\n');
      }
      await startEngine(engine);
      announce();
    });
}
