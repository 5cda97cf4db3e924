/** Defines the subcommands and flags of `flotilla compose`, which match those of Docker Compose. */
import { type Command, InvalidArgumentError, Option } from 'commander';
import {
  type Actions,
  type ClusterFlags,
  createComposeActions,
  collectRepeatedFlag,
  parsePositiveInteger,
  pullOption,
  hiddenOption,
  keepOrphansOption,
  withLogFormat,
  withCluster,
  withImageStore,
} from '../actions.ts';
import type { BuildFlags } from '@flotilla/compose/commands/images/build';
import type { ConfigFlags } from '../config.ts';
import { addContainerCommands, addFileCommands } from './container-commands.ts';
import type { DownFlags, RmFlags } from '@flotilla/compose/commands/down';
import { addDryRunFlag } from './dry-run-flag.ts';
import { explainRefusals } from './docker-syntax.ts';
import { addInspectionCommands, addReplicaCommands } from './inspection-commands.ts';
import type { KillFlags } from '@flotilla/compose/commands/kill';
import type { PullFlags, PushFlags } from '@flotilla/compose/commands/images/registry';
import type { StopFlags, WaitFlags } from '@flotilla/compose/commands/stop';
import type { UpFlags } from '@flotilla/compose/commands/up';
import { withChoice } from '../../cluster-choice/cluster-flags.ts';
import type { ImageFlags } from '../../image/image.ts';
import type { ProgramContext } from '../../terminal/context.ts';
import { parseTimeout } from '../../terminal/pod-wait.ts';
import { writeReport } from '../../terminal/screen.ts';
import { readPackageVersion } from '@flotilla/cluster';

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

const progressOption = (): Option =>
  new Option(
    '--progress <mode>',
    'quiet prints no progress, and the other modes print plain lines (default: $COMPOSE_PROGRESS)',
  ).choices(['auto', 'tty', 'plain', 'quiet']);

/** The release of Docker Compose whose commands and file format Flotilla follows. Scripts compare it with a minimum. */
const composeVersion = '5.5.1';

export function defineCompose(group: Command, context: ProgramContext): void {
  const flotillaVersion = readPackageVersion();
  const versionLine = `Docker Compose version v${composeVersion} (implemented by Flotilla ${flotillaVersion})`;
  group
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
    .option('--profile <name>', 'enable the services of a profile; may be repeated', collectRepeatedFlag)
    .addOption(progressOption())
    .addOption(new Option('--ansi <when>', 'when to color logs').choices(['auto', 'always', 'never']))
    .option('--all-resources', 'with `config`, include the volumes, networks, secrets and configs that no service uses')
    .addOption(hiddenOption('--no-ansi').implies({ ansi: 'never' }))
    // Images are pulled and built one at a time, which is within every limit.
    .addOption(hiddenOption('--parallel <limit>'))
    .addOption(hiddenOption('--verbose'))
    .addOption(hiddenOption('--compatibility'))
    .on('option:compatibility', () =>
      writeReport(
        'warning: --compatibility is ignored: `deploy` always applies, and the names of replicas have hyphens',
      ),
    )
    .version(versionLine, '-v, --version', 'print the version')
    .setOptionValue('progress', context.env['COMPOSE_PROGRESS']);
  const actions = createComposeActions(group, context);
  addUpCommands(group, actions);
  addLifecycleCommands(group, actions);
  addContainerCommands(group, actions);
  addFileCommands(group, actions);
  addInspectionCommands(group, actions);
  addReplicaCommands(group, actions);
  addImageCommands(group, actions);
  addOfflineCommands(group, actions);
  group
    .command('version')
    .description('print the version of Docker Compose that Flotilla follows')
    .option('--short', 'print only the version number')
    .addOption(new Option('-f, --format <format>', 'output format').choices(['pretty', 'json']))
    .action(({ short, format }: { short?: boolean; format?: string }) => {
      const json = JSON.stringify({ version: `v${composeVersion}`, flotilla: flotillaVersion });
      context.screen.writeRaw(`${short ? composeVersion : format === 'json' ? json : versionLine}\n`);
    });
  addDryRunFlag(group);
  explainRefusals(group);
}

const withWaitFlags = (command: Command): Command =>
  command
    .option('--wait', 'return when the services are healthy, and leave them running')
    .option(
      '--wait-timeout <seconds>',
      'fail if the services have not started, or with --wait are not healthy, after this many seconds',
      (text) => (text === '0' ? 0 : parsePositiveInteger(text)),
    );

/** Adds the flags that `up` and `create` share. */
const withCreationFlags = (command: Command): Command =>
  withImageStore(
    withCluster(
      command
        .option('--build', 'build the images even if they exist')
        .option('--no-build', "don't build images, even if they are missing")
        .addOption(pullOption())
        .option('--force-recreate', 'recreate the replicas even if nothing has changed; their volumes are kept')
        .addOption(
          new Option('--no-recreate', "don't recreate existing services, even if they have changed").conflicts([
            'forceRecreate',
            'renewAnonVolumes',
            'alwaysRecreateDeps',
          ]),
        )
        .option('--remove-orphans', 'remove services that are not in the compose file')
        .addOption(keepOrphansOption())
        .option(
          '--scale <service=replicas>',
          "override a service's number of replicas; may be repeated",
          collectRepeatedFlag,
        )
        .addOption(hiddenOption('--quiet-pull'))
        .addOption(hiddenOption('-y, --yes')),
    ),
  );

/** Commander would store `--no-attach` in the field of `--attach`, but the two flags are separate lists. */
const noAttachOption = (): Option =>
  Object.assign(new Option('--no-attach <service>', "don't print this service's logs; may be repeated"), {
    negate: false,
  }).argParser(collectRepeatedFlag);

function addUpCommands(group: Command, { inSession, images }: Actions): void {
  const foregroundOnly = (flags: string, description: string) =>
    new Option(flags, description).conflicts(['detach', 'wait']);
  const up = group
    .command('up [services...]')
    .description(
      'build missing images, start or update the services, and print their logs; Ctrl-C stops the services without removing them',
    )
    .option('-d, --detach', 'return when the services have started, and leave them running')
    .option('--no-start', 'only create the services, as `compose create` does')
    .option('--quiet-build', "don't print the progress of builds")
    .option('--no-deps', "don't start the services' dependencies")
    .option('--always-recreate-deps', "recreate the named services' dependencies even if nothing has changed")
    .option(
      '-V, --renew-anon-volumes',
      'recreate the replicas with new anonymous volumes; the old volumes are left dangling',
    )
    .addOption(
      foregroundOnly('--attach <service>', "print only this service's logs; may be repeated").argParser(
        collectRepeatedFlag,
      ),
    )
    .addOption(noAttachOption())
    .addOption(
      foregroundOnly('--attach-dependencies', "also print the logs of the services' dependencies").conflicts('attach'),
    )
    .addOption(
      foregroundOnly(
        '-w, --watch',
        'sync or rebuild services when files change, according to their develop.watch rules',
      ),
    )
    .addOption(
      foregroundOnly('--abort-on-container-exit', 'stop the named services, or all, when a replica of one exits'),
    )
    .addOption(
      foregroundOnly(
        '--abort-on-container-failure',
        'stop the named services, or all, when a replica of one fails',
      ).conflicts('abortOnContainerExit'),
    )
    .addOption(
      foregroundOnly(
        '--exit-code-from <service>',
        "exit with the named service's exit code; implies --abort-on-container-exit, unless --abort-on-container-failure is given",
      ),
    )
    .option('--timestamps', 'print timestamps');
  withCreationFlags(withStopTimeout(withWaitFlags(withLogFormat(up)))).action(
    (services: string[], flags: UpFlags & ClusterFlags) =>
      inSession(services, flags, async (session) =>
        (await import('@flotilla/compose/commands/up')).up(session, flags, images(flags)),
      ),
  );

  const create = group
    .command('create [services...]')
    .description('create or update the services without starting them');
  withCreationFlags(create).action((services: string[], flags: UpFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/up')).up(
        session,
        { ...flags, start: false, timeout: undefined },
        images(flags),
      ),
    ),
  );

  const scale = group
    .command('scale <service=replicas...>')
    .description('set the number of replicas, as `up --detach --scale` does')
    .option('--no-deps', "don't start the services' dependencies");
  withImageStore(withCluster(scale)).action((scales: string[], flags: { deps: boolean } & ClusterFlags) => {
    const services = scales.map((one) => one.replace(/=.*/, ''));
    return inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/up')).up(
        session,
        { deps: flags.deps, scale: scales, detach: true },
        images(flags),
      ),
    );
  });

  const watch = group
    .command('watch [services...]')
    .description(
      'start the services, then sync or rebuild them when files change, according to their develop.watch rules',
    )
    .option('--no-up', "don't build and start the services first")
    .option('--quiet', "don't print the progress of builds");
  withImageStore(withCluster(watch)).action((services: string[], flags: { up: boolean } & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/up')).watchCommand(session, flags, images(flags)),
    ),
  );
}

function addLifecycleCommands(group: Command, { inSessionByName: inSession, images }: Actions): void {
  const down = group
    .command('down [services...]')
    .description('stop and remove the services; volumes are kept, but the next `up` reuses only the named volumes')
    .option('-v, --volumes', "also delete the named volumes and the services' anonymous volumes, with their data")
    .addOption(
      new Option(
        '--rmi <images>',
        "also remove the services' images; local removes only those without an `image` key",
      ).choices(['local', 'all']),
    )
    .addOption(keepOrphansOption())
    .option(
      '--remove-orphans',
      'also remove services that are not in the compose file, and containers created by `compose run`',
    );
  withCluster(withStopTimeout(down)).action((services: string[], flags: DownFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/down')).down(session, flags, images(flags)),
    ),
  );

  const stop = group
    .command('stop [services...]')
    .description('stop the services, dependents first, and keep their volumes and files');
  withCluster(withStopTimeout(stop)).action((services: string[], flags: StopFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/stop')).stop(session, flags),
    ),
  );

  const start = group
    .command('start [services...]')
    .description('start stopped services and their dependencies; use `up` to apply changes to the compose file');
  withCluster(withWaitFlags(start)).action((services: string[], flags: WaitFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/stop')).start(session, flags),
    ),
  );

  const restart = group
    .command('restart [services...]')
    .description(
      'restart the services, and keep their volumes and files; use `up` to apply changes to the compose file',
    )
    .option('--no-deps', "don't restart dependent services, even if their depends_on has restart: true");
  withCluster(withStopTimeout(restart)).action(
    (services: string[], flags: StopFlags & { deps: boolean } & ClusterFlags) =>
      inSession(services, flags, async (session) =>
        (await import('@flotilla/compose/commands/stop')).restart(session, flags),
      ),
  );

  const kill = group
    .command('kill [services...]')
    .description('kill the services immediately, or send them another signal; their volumes and files are kept')
    .option('-s, --signal <signal>', 'name or number of the signal', 'SIGKILL')
    .option('--remove-orphans', 'also signal services that are not in the compose file');
  withCluster(kill).action((services: string[], flags: KillFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/kill')).kill(session, flags),
    ),
  );

  const rm = group
    .command('rm [services...]')
    .description('remove stopped services and stopped `compose run` containers, including their files outside volumes')
    .option('-f, --force', "don't ask for confirmation")
    .addOption(hiddenOption('-a, --all'))
    .option('-s, --stop', 'stop the services first')
    .option('-v, --volumes', "also delete the services' anonymous volumes, with their data");
  withCluster(rm).action((services: string[], flags: RmFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/down')).removeContainers(session, flags),
    ),
  );
}

function addImageCommands(group: Command, { invocation, images, inSession, hasOwnMachines }: Actions): void {
  const loaded = async (services: readonly string[]) => ({
    ...invocation(services),
    project: await (
      await import('@flotilla/compose/commands/session/load')
    ).loadInvokedProject(invocation(services), { startsServices: false }),
  });
  const build = group
    .command('build [services...]')
    .description("build the services' images; the next `up` rolls them out")
    .option('--build-arg <name=value>', 'set a build argument; may be repeated', collectRepeatedFlag)
    .option('--no-cache', "don't use the build cache")
    .option('--pull', 'pull newer base images')
    .option('-q, --quiet', "don't print progress")
    .option('--with-dependencies', "also build the services' dependencies")
    .option('--push', 'then push the images, as `compose push` does')
    .addOption(progressOption().hideHelp())
    .on('option:progress', (mode: string) => group.setOptionValue('progress', mode))
    .addOption(hiddenOption('--parallel'))
    .addOption(hiddenOption('--compress'))
    .addOption(hiddenOption('--force-rm'));
  withImageStore(withChoice(build)).action(
    async (services: string[], flags: BuildFlags & ImageFlags & { push?: boolean }) => {
      const project = await (
        await import('@flotilla/compose/commands/images/build')
      ).build(invocation(services), flags, images(flags));
      if (flags.push)
        await (
          await import('@flotilla/compose/commands/images/registry')
        ).push({ ...invocation([]), project }, flags, images(flags));
    },
  );

  const pull = group
    .command('pull [services...]')
    .description("pull the services' images; the next `up` rolls out those that have changed")
    .option('--include-deps', "also pull the images of the services' dependencies")
    .option('--ignore-buildable', 'skip the images that can be built')
    .addOption(hiddenOption('--parallel'))
    .addOption(hiddenOption('--no-parallel'))
    .option('--ignore-pull-failures', 'succeed even if some images could not be pulled')
    .addOption(
      new Option('--policy <policy>', "pull policy that overrides the services' pull_policy").choices([
        'always',
        'missing',
      ]),
    )
    .option('-q, --quiet', "don't print progress");
  withImageStore(withCluster(pull)).action(async (services: string[], flags: PullFlags & ClusterFlags & ImageFlags) => {
    const { pullHere, pullInCluster } = await import('@flotilla/compose/commands/images/registry');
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
    (await import('@flotilla/compose/commands/images/registry')).push(await loaded(services), flags, images(flags)),
  );
}

function addOfflineCommands(group: Command, { invocation }: Actions): void {
  group
    .command('config [services...]')
    .description('print the compose configuration after merging and interpolation')
    .addOption(
      new Option('--format <format>', 'output format (default: yaml, or a table for --variables)').choices([
        'yaml',
        'json',
      ]),
    )
    .option('-o, --output <file>', 'write to this file instead of standard output')
    .option('-q, --quiet', 'validate the configuration without printing it')
    .option('--services', 'print the service names')
    .option('--volumes', 'print the volume names')
    .option('--networks', 'print the network names')
    .option('--images', 'print the image names')
    .option('--profiles', 'print the profile names')
    .option('--models', 'print the model names')
    .option('--hash <services>', "print a hash of each service's configuration; give names separated by commas, or *")
    .option('--no-consistency', "don't check references and conflicting keys")
    .option('--no-env-resolution', "don't read the services' env_file")
    .addOption(new Option('--no-interpolate', "don't replace variables with their values").conflicts('environment'))
    .option('--no-normalize', "don't fill in defaults, such as the default network")
    .option('--no-path-resolution', "don't make paths absolute")
    .option('--variables', 'print the variables that the configuration refers to, and their defaults')
    .option('--environment', 'print the variables that are used for interpolation')
    .action(async (services: string[], flags: ConfigFlags) =>
      (await import('../config.ts')).config(invocation(services), flags),
    );

  group
    .command('convert [services...]')
    .description('print the project as standard manifests for any Kubernetes cluster; the output includes secrets')
    .option('-o, --output <file>', 'write to this file instead of standard output')
    .action(async (services: string[], flags: { output?: string }) =>
      (await import('../convert.ts')).convert(invocation(services), flags),
    );
}
