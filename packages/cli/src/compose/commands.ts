/** The subcommands and flags of `flotilla compose`, which are Docker Compose's. */
import { type Command, CommanderError, InvalidArgumentError, Option } from 'commander';
import type { BuildFlags, Images } from './build.ts';
import type { ConfigFlags } from './config.ts';
import type { DownFlags } from './down.ts';
import type { ExecFlags } from './exec.ts';
import type { Invocation, ProjectFlags } from './load.ts';
import type { LogsFlags } from './logs.ts';
import type { PsFlags } from './ps.ts';
import type { Session } from './session.ts';
import type { UpFlags } from './up.ts';
import type { VolumesFlags } from './volumes.ts';
import { type ClusterChoice, chooseKubeconfig, chooseNode } from '../cluster-choice/choose-cluster.ts';
import { withChoice } from '../cluster-choice/cluster-flags.ts';
import type { ImageFlags } from '../image/image.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { writeReport } from '../terminal/screen.ts';

type ClusterFlags = ClusterChoice & { readonly kubeconfig?: string };

/** The building blocks of the subcommands' actions. */
interface Actions {
  readonly invocation: (services: readonly string[]) => Invocation;
  readonly images: (flags: ImageFlags) => Images;
  /** `run` may return an exit code. */
  readonly inSession: (
    services: readonly string[],
    flags: ClusterFlags,
    run: (session: Session) => Promise<number | void>,
  ) => Promise<void>;
}

const gather = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];

function positive(value: string): number {
  if (!/^[1-9]\d*$/.test(value)) throw new InvalidArgumentError('It must be a positive integer.');
  return Number(value);
}

const withCluster = (command: Command): Command =>
  withChoice(command).option(
    '--kubeconfig <file>',
    'kubeconfig file (default: $KUBECONFIG, or that of the running cluster)',
  );

const withImageStore = (command: Command): Command =>
  command
    .option('--image-dir <directory>', "image store directory (default: the kubelet's)")
    .option(
      '--registries <file>',
      "mirrors, certificates and credentials for builds, as in k3s's registries.yaml (default: the cluster's)",
    );

const withLogFormat = (command: Command): Command =>
  command.option('--no-color', 'print no colors').option('--no-log-prefix', "don't print the replica's name");

/** The commands of Compose that people miss most → what to do instead. */
const missingCommands = {
  run: 'use `exec`, or give the task a service with a profile, and run `up --exit-code-from TASK TASK`',
  pull: '`up` pulls missing images; for newer ones, run `up --pull always`',
  push: 'run `flotilla image push` for each of `compose config --images`',
};

export function addComposeCommands(program: Command, context: ProgramContext): void {
  const group = program
    .command('compose')
    .description('build and run the project of a compose.yaml')
    .option('-f, --file <file>', 'compose file; may be repeated (default: the nearest compose.yaml)', gather)
    .option('-p, --project-name <name>', "project name, and its namespace (default: the directory's name)")
    .option('--project-directory <directory>', "base of relative paths (default: the first file's directory)")
    .option('--env-file <file>', 'variables for interpolation; may be repeated (default: .env)', gather)
    .option('--profile <name>', 'enable the services of a profile; may be repeated', gather);
  for (const [name, advice] of Object.entries(missingCommands)) {
    const command = group.command(`${name} [arguments...]`, { hidden: true }).allowUnknownOption();
    command.action(() => command.error(`flotilla: there is no compose ${name}: ${advice}`));
  }
  const actions = actionsOf(group, context);
  addLifecycleCommands(group, actions);
  addInspectionCommands(group, actions);
  addOfflineCommands(group, actions);
}

function actionsOf(group: Command, { screen, env, signal, waits }: ProgramContext): Actions {
  const invocation = (services: readonly string[]): Invocation => ({
    projectFlags: group.opts<ProjectFlags>(),
    services,
    env,
    signal,
    print: (line) => screen.writeRaw(`${line}\n`),
    report: writeReport,
  });
  return {
    invocation,
    images: (flags) => ({
      idOf: async (image) =>
        (await import('../image/image.ts')).withImages(flags, async ({ find }) => find(image)?.image.id),
      build: async (request, report) =>
        (await import('../image/image-build.ts')).buildImage(flags, request, { env, signal, waits, report }),
    }),
    async inSession(services, flags, run) {
      const { withSession } = await import('./session.ts');
      const cluster = {
        kubeconfig: () => chooseKubeconfig({ ...flags, env }),
        node: chooseNode(flags),
        waits,
      };
      const code = await withSession({ ...invocation(services), ...cluster }, run);
      if (code) throw new CommanderError(code, 'compose.exit', '');
    },
  };
}

function addLifecycleCommands(group: Command, { inSession, images }: Actions): void {
  const foregroundOnly = (flags: string, description: string) =>
    new Option(flags, description).conflicts(['detach', 'wait']);
  const up = group
    .command('up [services...]')
    .description(
      'build missing images, start or update the services, and print their logs; Ctrl-C stops them, and removes nothing',
    )
    .option('-d, --detach', 'return when the services have started')
    .option('--wait', 'return when the services are healthy')
    .option('--wait-timeout <seconds>', 'with --wait, fail after this time', positive)
    .option('--build', 'build the images even if they exist')
    .option('--no-build', 'build no image, not even a missing one')
    .option('--quiet-build', "don't print the progress of builds")
    .addOption(new Option('--pull <policy>', 'when to pull images').choices(['always', 'missing', 'never']))
    .option('--no-deps', "don't start the services' dependencies")
    .option('--force-recreate', 'recreate the replicas even if nothing has changed; their volumes stay')
    .option(
      '-V, --renew-anon-volumes',
      'recreate the replicas with new anonymous volumes; the old ones are left dangling',
    )
    .addOption(
      new Option('--no-recreate', 'leave existing services as they are').conflicts([
        'forceRecreate',
        'renewAnonVolumes',
      ]),
    )
    .option('--remove-orphans', 'remove services that are not in the file')
    .option('--scale <service=replicas>', 'override the number of replicas; may be repeated', gather)
    .addOption(foregroundOnly('-w, --watch', 'sync or rebuild when files change, as develop.watch says'))
    .addOption(foregroundOnly('--abort-on-container-exit', 'stop all services when one exits'))
    .addOption(foregroundOnly('--abort-on-container-failure', 'stop all services when one fails'))
    .addOption(
      foregroundOnly('--exit-code-from <service>', "stop all services when one exits, and return this one's code"),
    )
    .option('--timestamps', 'print timestamps');
  withImageStore(withCluster(withLogFormat(up))).action((services: string[], flags: UpFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./up.ts')).up(session, flags, images(flags))),
  );

  const down = group
    .command('down [services...]')
    .description('stop and remove the services; volumes stay, but the next `up` uses only the named ones')
    .option('-v, --volumes', "also delete the named volumes and the services' anonymous volumes, with their data")
    .option('--remove-orphans', 'also remove services that are not in the file');
  withCluster(down).action((services: string[], flags: DownFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./down.ts')).down(session, flags)),
  );

  const stop = group
    .command('stop [services...]')
    .description('stop the services, dependents first, and keep their volumes and files');
  withCluster(stop).action((services: string[], flags: ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./stop.ts')).stop(session)),
  );

  const start = group
    .command('start [services...]')
    .description('start stopped services and their dependencies; changes to the file need `up`');
  withCluster(start).action((services: string[], flags: ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./stop.ts')).start(session)),
  );

  const restart = group
    .command('restart [services...]')
    .description('restart the services, and keep their volumes and files; changes to the file need `up`')
    .option('--no-deps', "don't restart the services that depend on them with restart: true");
  withCluster(restart).action((services: string[], flags: { deps: boolean } & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./stop.ts')).restart(session, flags)),
  );

  const watch = group
    .command('watch [services...]')
    .description('start the services, and sync or rebuild when files change, as develop.watch says')
    .option('--no-up', "don't build and start the services first")
    .option('--quiet', "don't print the progress of builds");
  withImageStore(withCluster(watch)).action((services: string[], flags: { up: boolean } & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('./up.ts')).watchCommand(session, flags, images(flags)),
    ),
  );
}

function addInspectionCommands(group: Command, { inSession }: Actions): void {
  const ps = group
    .command('ps [services...]')
    .description('list the replicas')
    .option('-a, --all', 'include those that have exited or are stopped')
    .option('-q, --quiet', "print only the pods' names")
    .option('--services', "print only the services' names")
    .option('--status <status>', 'only created, running, restarting, removing or exited; may be repeated', gather)
    .addOption(new Option('--format <format>', 'output format').choices(['table', 'json']).default('table'));
  withCluster(ps).action((services: string[], flags: PsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./ps.ts')).ps(session, flags)),
  );

  const volumes = group
    .command('volumes')
    .description("list the project's named and anonymous volumes")
    .option('-q, --quiet', "print only the claims' names")
    .addOption(new Option('--prune', 'delete the dangling anonymous volumes, with their data').conflicts('quiet'));
  withCluster(volumes).action((flags: VolumesFlags & ClusterFlags) =>
    inSession([], flags, async (session) => (await import('./volumes.ts')).volumes(session, flags)),
  );

  const logs = group
    .command('logs [services...]')
    .description("print the services' output")
    .option('-f, --follow', 'stream it, also that of new replicas')
    .option('-n, --tail <lines>', 'number of recent lines of each replica', 'all')
    .option('--since <time>', 'only since a time, or a duration such as 42m')
    .option('-t, --timestamps', 'print timestamps')
    .option('--index <number>', 'only this replica, counted from 1', positive);
  withCluster(withLogFormat(logs)).action((services: string[], flags: LogsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./logs.ts')).logs(session, flags)),
  );

  const exec = group
    .command('exec <service> <command...>')
    .description('run a command in a running replica')
    .passThroughOptions()
    .option('-e, --env <name=value>', 'set a variable; may be repeated', gather)
    .option('-w, --workdir <directory>', 'working directory')
    .option('--index <number>', 'the replica, counted from 1', positive)
    .option('-T, --no-tty', 'allocate no terminal')
    // People type `-it` out of habit, and Compose takes it too.
    .addOption(new Option('-i, --interactive').hideHelp())
    .addOption(new Option('-t, --tty').hideHelp());
  withCluster(exec).action((service: string, command: string[], flags: ExecFlags & ClusterFlags) =>
    inSession([service], flags, async (session) => (await import('./exec.ts')).exec(session, command, flags)),
  );
}

function addOfflineCommands(group: Command, { invocation, images }: Actions): void {
  const build = group
    .command('build [services...]')
    .description("build the services' images; the next `up` rolls them out")
    .option('--build-arg <name=value>', 'set a build argument; may be repeated', gather)
    .option('--no-cache', 'run all steps again')
    .option('--pull', 'pull newer base images')
    .option('-q, --quiet', "don't print progress")
    .option('--with-dependencies', "also build the services' dependencies");
  withImageStore(withChoice(build)).action(async (services: string[], flags: BuildFlags & ImageFlags) =>
    (await import('./build.ts')).build(invocation(services), flags, images(flags)),
  );

  group
    .command('config [services...]')
    .description('print the project after merging and interpolation')
    .addOption(new Option('--format <format>', 'output format').choices(['yaml', 'json']).default('yaml'))
    .option('-o, --output <file>', 'write to a file')
    .option('-q, --quiet', 'only validate')
    .option('--services', 'print the service names')
    .option('--volumes', 'print the volume names')
    .option('--networks', 'print the network names')
    .option('--images', 'print the image names')
    .option('--profiles', 'print the profile names')
    .option('--environment', 'print the variables for interpolation')
    .action(async (services: string[], flags: ConfigFlags) =>
      (await import('./config.ts')).config(invocation(services), flags),
    );

  group
    .command('convert [services...]')
    .description('print plain manifests for any Kubernetes, secrets included')
    .option('-o, --output <file>', 'write to a file')
    .action(async (services: string[], flags: { output?: string }) =>
      (await import('./convert.ts')).convert(invocation(services), flags),
    );
}
