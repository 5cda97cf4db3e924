/** Defines the subcommands and flags of `flotilla compose`, which match those of Docker Compose. */
import { type Command, InvalidArgumentError, Option } from 'commander';
import {
  type Actions,
  type ClusterFlags,
  createComposeActions,
  collectRepeatedFlag,
  parsePositiveInteger,
  pullOption,
  quietPullOption,
  withCluster,
  withImageStore,
} from './actions.ts';
import type { BuildFlags } from './build.ts';
import type { ConfigFlags } from './config.ts';
import { addContainerCommands } from './container-commands.ts';
import type { DownFlags, RmFlags } from './down.ts';
import type { KillFlags } from './kill.ts';
import type { LogsFlags } from './logs.ts';
import type { LsFlags } from './ls.ts';
import type { PsFlags } from './ps.ts';
import type { PullFlags, PushFlags } from './registry.ts';
import type { StopFlags } from './stop.ts';
import type { UpFlags } from './up.ts';
import type { VolumesFlags } from './volumes.ts';
import { withChoice } from '../cluster-choice/cluster-flags.ts';
import type { ImageFlags } from '../image/image.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { parseTimeout } from '../terminal/pod-wait.ts';

const withLogFormat = (command: Command): Command =>
  command
    .option('--no-color', "don't color the output")
    .option('--no-log-prefix', "don't prefix each line with the replica's name");

/** The largest value that `--timeout` accepts. A longer stop timeout is a mistake, and a pod spec could not hold it. */
const stopTimeoutMaxSeconds = 10_000_000;

function parseStopTimeout(text: string): number {
  const seconds = Math.ceil(parseTimeout(text) / 1000);
  if (seconds < 0 || seconds > stopTimeoutMaxSeconds) throw new InvalidArgumentError('Give seconds, such as 30.');
  return seconds;
}

const withStopTimeout = (command: Command): Command =>
  command.option(
    '-t, --timeout <seconds>',
    'seconds to wait after the stop signal before killing a container (default: its stop_grace_period)',
    parseStopTimeout,
  );

/**
 * Writes a usage error. An unknown flag or command is reported as unsupported, without the usual "did you mean"
 * suggestion: it is probably a Docker Compose feature that Flotilla lacks, so suggesting a similar name would mislead.
 */
function writeUsageError(text: string, write: (text: string) => void): void {
  const [, kind, name] = /^error: unknown (option|command) '(.*)'/.exec(text) ?? [];
  if (name === undefined) return write(text);
  write(
    `error: flotilla compose does not support the ${kind === 'option' ? 'flag' : 'command'} '${name}' here; nothing was done\n`,
  );
}

export function addComposeCommands(program: Command, context: ProgramContext): void {
  const group = program
    .command('compose')
    .description('build and run the services of a compose.yaml')
    .configureOutput({ outputError: writeUsageError })
    .option(
      '-f, --file <file>',
      'compose file; may be repeated (default: the nearest compose.yaml)',
      collectRepeatedFlag,
    )
    .option(
      '-p, --project-name <name>',
      "project name, also used as its namespace (default: the directory's name); with it, commands that only act on existing services need no compose file",
    )
    .option(
      '--project-directory <directory>',
      "directory that relative paths are resolved from (default: the first compose file's directory)",
    )
    .option(
      '--env-file <file>',
      'file with variables for interpolation; may be repeated (default: .env)',
      collectRepeatedFlag,
    )
    .option('--profile <name>', 'enable the services of a profile; may be repeated', collectRepeatedFlag);
  const actions = createComposeActions(group, context);
  addUpCommands(group, actions);
  addLifecycleCommands(group, actions);
  addContainerCommands(group, actions);
  addInspectionCommands(group, actions);
  addImageCommands(group, actions);
  addOfflineCommands(group, actions);
}

function addUpCommands(group: Command, { inSession, images }: Actions): void {
  const foregroundOnly = (flags: string, description: string) =>
    new Option(flags, description).conflicts(['detach', 'wait']);
  const up = group
    .command('up [services...]')
    .description(
      'build missing images, start or update the services, and print their logs; Ctrl-C stops the services without removing them',
    )
    .option('-d, --detach', 'return when the services have started, and leave them running')
    .option('--wait', 'return when the services are healthy, and leave them running')
    .option(
      '--wait-timeout <seconds>',
      'with --wait, fail if the services are not healthy after this many seconds',
      parsePositiveInteger,
    )
    .option('--build', 'build the images even if they exist')
    .option('--no-build', "don't build images, even if they are missing")
    .option('--quiet-build', "don't print the progress of builds")
    .addOption(pullOption())
    .addOption(quietPullOption())
    .option('--no-deps', "don't start the services' dependencies")
    .option('--force-recreate', 'recreate the replicas even if nothing has changed; their volumes are kept')
    .option(
      '-V, --renew-anon-volumes',
      'recreate the replicas with new anonymous volumes; the old volumes are left dangling',
    )
    .addOption(
      new Option('--no-recreate', "don't recreate existing services, even if they have changed").conflicts([
        'forceRecreate',
        'renewAnonVolumes',
      ]),
    )
    .option('--remove-orphans', 'remove services that are not in the compose file')
    .option(
      '--scale <service=replicas>',
      "override a service's number of replicas; may be repeated",
      collectRepeatedFlag,
    )
    .addOption(
      foregroundOnly(
        '-w, --watch',
        'sync or rebuild services when files change, according to their develop.watch rules',
      ),
    )
    .addOption(foregroundOnly('--abort-on-container-exit', 'stop all services when any service exits'))
    .addOption(foregroundOnly('--abort-on-container-failure', 'stop all services when any service fails'))
    .addOption(
      foregroundOnly(
        '--exit-code-from <service>',
        "stop all services when any service exits, and exit with the named service's exit code",
      ),
    )
    .option('--timestamps', 'print timestamps');
  withImageStore(withCluster(withLogFormat(up))).action((services: string[], flags: UpFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./up.ts')).up(session, flags, images(flags))),
  );

  const watch = group
    .command('watch [services...]')
    .description(
      'start the services, then sync or rebuild them when files change, according to their develop.watch rules',
    )
    .option('--no-up', "don't build and start the services first")
    .option('--quiet', "don't print the progress of builds");
  withImageStore(withCluster(watch)).action((services: string[], flags: { up: boolean } & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('./up.ts')).watchCommand(session, flags, images(flags)),
    ),
  );
}

function addLifecycleCommands(group: Command, { inSessionByName: inSession }: Actions): void {
  const down = group
    .command('down [services...]')
    .description('stop and remove the services; volumes are kept, but the next `up` reuses only the named volumes')
    .option('-v, --volumes', "also delete the named volumes and the services' anonymous volumes, with their data")
    .option(
      '--remove-orphans',
      'also remove services that are not in the compose file, and containers created by `compose run`',
    );
  withCluster(withStopTimeout(down)).action((services: string[], flags: DownFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./down.ts')).down(session, flags)),
  );

  const stop = group
    .command('stop [services...]')
    .description('stop the services, dependents first, and keep their volumes and files');
  withCluster(withStopTimeout(stop)).action((services: string[], flags: StopFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./stop.ts')).stop(session, flags)),
  );

  const start = group
    .command('start [services...]')
    .description('start stopped services and their dependencies; use `up` to apply changes to the compose file');
  withCluster(start).action((services: string[], flags: ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./stop.ts')).start(session)),
  );

  const restart = group
    .command('restart [services...]')
    .description(
      'restart the services, and keep their volumes and files; use `up` to apply changes to the compose file',
    )
    .option('--no-deps', "don't restart dependent services, even if their depends_on has restart: true");
  withCluster(withStopTimeout(restart)).action(
    (services: string[], flags: StopFlags & { deps: boolean } & ClusterFlags) =>
      inSession(services, flags, async (session) => (await import('./stop.ts')).restart(session, flags)),
  );

  const kill = group
    .command('kill [services...]')
    .description('kill the services immediately, or send them another signal; their volumes and files are kept')
    .option('-s, --signal <signal>', 'name or number of the signal', 'SIGKILL')
    .option('--remove-orphans', 'also signal services that are not in the compose file');
  withCluster(kill).action((services: string[], flags: KillFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./kill.ts')).kill(session, flags)),
  );

  const rm = group
    .command('rm [services...]')
    .description('remove stopped services and stopped `compose run` containers, including their files outside volumes')
    .option('-f, --force', "don't ask for confirmation")
    .option('-s, --stop', 'stop the services first')
    .option('-v, --volumes', "also delete the services' anonymous volumes, with their data");
  withCluster(rm).action((services: string[], flags: RmFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./down.ts')).removeContainers(session, flags)),
  );
}

function addInspectionCommands(group: Command, { inSessionByName: inSession, invocation, kubeconfig }: Actions): void {
  const ls = group
    .command('ls')
    .description("list the cluster's running projects")
    .option('-a, --all', 'include stopped projects')
    .option('-q, --quiet', 'print only the project names')
    .option(
      '--filter <name=pattern>',
      'list only projects whose name matches a regular expression; may be repeated',
      collectRepeatedFlag,
    )
    .addOption(new Option('--format <format>', 'output format').choices(['table', 'json']).default('table'));
  withCluster(ls).action(async (flags: LsFlags & ClusterFlags) =>
    (await import('./ls.ts')).ls(kubeconfig(flags), flags, invocation([]).print),
  );

  const ps = group
    .command('ps [services...]')
    .description("list the services' replicas")
    .option('-a, --all', 'include exited and stopped replicas, and containers created by `compose run`')
    .option('-q, --quiet', "print only the pods' names")
    .option('--services', "print only the services' names")
    .option(
      '--status <status>',
      'list only replicas with this status: created, running, restarting, removing or exited; may be repeated',
      collectRepeatedFlag,
    )
    .addOption(new Option('--format <format>', 'output format').choices(['table', 'json']).default('table'));
  withCluster(ps).action((services: string[], flags: PsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./ps.ts')).ps(session, flags)),
  );

  const volumes = group
    .command('volumes')
    .description("list the project's named and anonymous volumes")
    .option('-q, --quiet', 'print only the names of the PersistentVolumeClaims')
    .addOption(new Option('--prune', 'delete the dangling anonymous volumes, with their data').conflicts('quiet'));
  withCluster(volumes).action((flags: VolumesFlags & ClusterFlags) =>
    inSession([], flags, async (session) => (await import('./volumes.ts')).volumes(session, flags)),
  );

  const logs = group
    .command('logs [services...]')
    .description("print the services' logs")
    .option('-f, --follow', 'keep streaming the logs, including those of new replicas')
    .option('-n, --tail <lines>', 'number of recent lines to print for each replica', 'all')
    .option('--since <time>', 'print only lines since this time, or since a duration ago, such as 42m')
    .option('-t, --timestamps', 'print timestamps')
    .option('--index <number>', 'print only the logs of this replica, counted from 1', parsePositiveInteger);
  withCluster(withLogFormat(logs)).action((services: string[], flags: LogsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('./logs.ts')).logs(session, flags)),
  );
}

function addImageCommands(group: Command, { invocation, images, inSession, hasOwnMachines }: Actions): void {
  const loaded = async (services: readonly string[]) => ({
    ...invocation(services),
    project: await (await import('./load.ts')).loadInvokedProject(invocation(services)),
  });
  const build = group
    .command('build [services...]')
    .description("build the services' images; the next `up` rolls them out")
    .option('--build-arg <name=value>', 'set a build argument; may be repeated', collectRepeatedFlag)
    .option('--no-cache', "don't use the build cache")
    .option('--pull', 'pull newer base images')
    .option('-q, --quiet', "don't print progress")
    .option('--with-dependencies', "also build the services' dependencies");
  withImageStore(withChoice(build)).action(async (services: string[], flags: BuildFlags & ImageFlags) =>
    (await import('./build.ts')).build(invocation(services), flags, images(flags)),
  );

  const pull = group
    .command('pull [services...]')
    .description("pull the services' images; the next `up` rolls out those that have changed")
    .option('--include-deps', "also pull the images of the services' dependencies")
    .option('--ignore-buildable', 'skip the images that can be built')
    .option('--ignore-pull-failures', 'succeed even if some images could not be pulled')
    .addOption(
      new Option('--policy <policy>', "pull policy that overrides the services' pull_policy").choices([
        'always',
        'missing',
      ]),
    )
    .option('-q, --quiet', "don't print progress");
  withImageStore(withCluster(pull)).action(async (services: string[], flags: PullFlags & ClusterFlags & ImageFlags) => {
    const { pullHere, pullInCluster } = await import('./registry.ts');
    if (flags.imageDir !== undefined || !hasOwnMachines(flags))
      return pullHere(await loaded(services), flags, images(flags));
    if (flags.registries !== undefined)
      pull.error(
        'error: --registries does not apply here, because the nodes of this cluster pull with their own registries.yaml',
      );
    return inSession(services, flags, (session) => pullInCluster(session, flags));
  });

  const push = group
    .command('push [services...]')
    .description('push the images of the services that specify both `build` and `image`')
    .option('--include-deps', "also push the images of the services' dependencies")
    .option('--ignore-push-failures', 'succeed even if some images could not be pushed')
    .option('-q, --quiet', "don't print progress");
  withImageStore(withChoice(push)).action(async (services: string[], flags: PushFlags & ImageFlags) =>
    (await import('./registry.ts')).push(await loaded(services), flags, images(flags)),
  );
}

function addOfflineCommands(group: Command, { invocation }: Actions): void {
  group
    .command('config [services...]')
    .description('print the compose configuration after merging and interpolation')
    .addOption(new Option('--format <format>', 'output format').choices(['yaml', 'json']).default('yaml'))
    .option('-o, --output <file>', 'write to this file instead of standard output')
    .option('-q, --quiet', 'validate the configuration without printing it')
    .option('--services', 'print the service names')
    .option('--volumes', 'print the volume names')
    .option('--networks', 'print the network names')
    .option('--images', 'print the image names')
    .option('--profiles', 'print the profile names')
    .option('--environment', 'print the variables that are used for interpolation')
    .action(async (services: string[], flags: ConfigFlags) =>
      (await import('./config.ts')).config(invocation(services), flags),
    );

  group
    .command('convert [services...]')
    .description('print the project as standard manifests for any Kubernetes cluster; the output includes secrets')
    .option('-o, --output <file>', 'write to this file instead of standard output')
    .action(async (services: string[], flags: { output?: string }) =>
      (await import('./convert.ts')).convert(invocation(services), flags),
    );
}
