/** Defines the subcommands of `flotilla compose` that act inside containers, such as `run`, `exec` and `cp`. */
import { type Command, Option } from 'commander';
import {
  type Actions,
  type ClusterFlags,
  collectRepeatedFlag,
  parsePositiveInteger,
  pullOption,
  hiddenOption,
  keepOrphansOption,
  withCluster,
  withImageStore,
} from '../actions.ts';
import type { AttachFlags } from '@flotilla/compose/commands/container/attach';
import type { CommitFlags } from '@flotilla/compose/commands/container/commit';
import type { CpFlags, ExportFlags } from '@flotilla/compose/commands/container/cp';
import type { ExecFlags } from '@flotilla/compose/commands/container/exec';
import type { RunFlags } from '@flotilla/compose/commands/run';
import type { ImageFlags } from '../../image/image.ts';

/**
 * Adds the flags that `compose run` and `compose exec` share. Flags after the service's name are passed on to the
 * command in the container.
 */
const withProcessFlags = (command: Command): Command =>
  command
    .passThroughOptions()
    .option('-e, --env <name=value>', 'set an environment variable; may be repeated', collectRepeatedFlag)
    .option('-u, --user <user>', 'run as USER[:GROUP], each given as a name in the container or as a numeric ID')
    .option('-w, --workdir <directory>', 'working directory')
    .option(
      '-T, --no-tty',
      "don't allocate a terminal (by default, one is allocated if standard input and output are terminals)",
    )
    // Docker Compose also accepts these hidden flags: users type `-it` out of habit, and `--no-TTY` is the spelling of
    // its earlier versions.
    .addOption(hiddenOption('-i, --interactive'))
    .addOption(hiddenOption('-t, --tty'))
    .addOption(hiddenOption('--no-TTY'))
    .addOption(hiddenOption('--interactive=false'))
    .addOption(hiddenOption('--tty=false'))
    .on('option:tty=false', () => command.setOptionValue('tty', false))
    .on('option:no-TTY', () => command.setOptionValue('tty', false))
    .on('option:interactive=false', () => command.setOptionValue('interactive', false));

export function addContainerCommands(group: Command, { inSession, inSessionByName, images }: Actions): void {
  const run: Command = withProcessFlags(group.command('run <service> [command...]'))
    .description("run a command in a new container of a service, after starting the service's dependencies")
    .option('--rm', 'remove the container and its anonymous volumes when it has exited')
    .option('-d, --detach', "return when the container has started, and print its pod's name")
    .option('--name <name>', 'name of the container, at which other containers can reach it')
    .option('--entrypoint <command>', "replace the image's entrypoint, and discard the service's command")
    .option(
      '--env-from-file <file>',
      'set the environment variables listed in a file; may be repeated',
      collectRepeatedFlag,
    )
    .option('-l, --label <name=value>', 'set a label; may be repeated', collectRepeatedFlag)
    .option('-v, --volume <source:target>', 'mount a path or a volume; may be repeated', collectRepeatedFlag)
    .addOption(hiddenOption('--volumes <source:target>').argParser(collectRepeatedFlag))
    .on(
      'option:volumes',
      (value: string): void =>
        void run.setOptionValue('volume', collectRepeatedFlag(value, run.opts<RunFlags>().volume)),
    )
    .option('-p, --publish <host:container>', 'publish a port; may be repeated', collectRepeatedFlag)
    .addOption(new Option('-P, --service-ports', "publish the service's ports").conflicts('publish'))
    .option('--use-aliases', "also make the container reachable under the service's name and aliases")
    .option('--cap-add <capability>', 'add a Linux capability; may be repeated', collectRepeatedFlag)
    .option('--cap-drop <capability>', 'drop a Linux capability; may be repeated', collectRepeatedFlag)
    .option('--no-deps', "don't start or wait for the service's dependencies")
    .option('--build', 'build the images even if they exist')
    .option('--quiet-build', "don't print the progress of builds")
    .addOption(pullOption())
    .addOption(hiddenOption('--quiet-pull'))
    .option('--remove-orphans', 'remove services that are not in the compose file, and exited `compose run` containers')
    .addOption(keepOrphansOption())
    .addOption(hiddenOption('--no-tty=false'))
    .on('option:tty', (): void => void run.setOptionValue('requiresTty', true))
    .on('option:no-tty=false', (): void => void run.setOptionValue('requiresTty', true))
    .option('-q, --quiet', "don't print progress");
  withImageStore(withCluster(run)).action(
    (service: string, command: string[], flags: RunFlags & ClusterFlags & ImageFlags) =>
      inSession([service], flags, async (session) =>
        (await import('@flotilla/compose/commands/run')).run(session, { ...flags, command }, images(flags)),
      ),
  );

  const exec = withProcessFlags(group.command('exec <service> <command...>'))
    .description('run a command in a running replica')
    .option('-d, --detach', 'run the command in the background, and discard its output')
    .option('--index <number>', 'replica to run the command in, counted from 1', parsePositiveInteger);
  withCluster(exec).action((service: string, command: string[], flags: ExecFlags & ClusterFlags) =>
    inSessionByName([service], flags, async (session) =>
      (await import('@flotilla/compose/commands/container/exec')).exec(session, command, flags),
    ),
  );

  const attach = group
    .command('attach <service>')
    .description("connect to the input and output of a running replica's program, and exit with its exit code")
    .option('--index <number>', 'replica to attach to, counted from 1', parsePositiveInteger)
    .option('--no-stdin', "don't forward standard input")
    .option('--detach-keys <keys>', 'keys that detach from a service with a terminal', 'ctrl-p,ctrl-q')
    .option('--sig-proxy=false', "don't forward signals, so that Ctrl-C only detaches")
    .addOption(hiddenOption('--sig-proxy'));
  withCluster(attach).action((service: string, flags: AttachFlags & ClusterFlags) =>
    inSessionByName([service], flags, async (session) =>
      (await import('@flotilla/compose/commands/container/attach')).attach(session, flags),
    ),
  );

  const pause = group
    .command('pause [services...]')
    .description("suspend the services' processes, which keep their memory");
  const unpause = group.command('unpause [services...]').description('resume paused services');
  for (const command of [pause, unpause])
    withCluster(command).action((services: string[], flags: ClusterFlags) =>
      inSessionByName(services, flags, async (session) =>
        (await import('@flotilla/compose/commands/container/pause')).setServicesPaused(session, {
          paused: command === pause,
        }),
      ),
    );
}

export function addFileCommands(group: Command, { inSessionByName, images }: Actions): void {
  const commit = group
    .command('commit <service> [image]')
    .description("create an image from a running replica's files and settings, without its volumes")
    .option('--index <number>', 'replica to commit, counted from 1', parsePositiveInteger)
    .option('-a, --author <name>', 'author of the image')
    .option('-m, --message <text>', "comment in the image's history")
    .option(
      '-c, --change <instruction>',
      'apply a Dockerfile instruction, such as ENV or CMD; may be repeated',
      collectRepeatedFlag,
    )
    .option('--pause=false', 'leave the replica running while its files are read')
    .addOption(hiddenOption('-p, --pause'));
  withImageStore(withCluster(commit)).action(
    (service: string, tag: string | undefined, flags: CommitFlags & ClusterFlags & ImageFlags) =>
      inSessionByName([service], flags, async (session) =>
        (await import('@flotilla/compose/commands/container/commit')).commit(session, { ...flags, tag }, images(flags)),
      ),
  );

  const exportFiles = group
    .command('export <service>')
    .description("write a replica's files, without its volumes, as a tar archive")
    .option('--index <number>', 'replica to export, counted from 1', parsePositiveInteger)
    .option('-o, --output <file>', 'write to this file instead of standard output');
  withCluster(exportFiles).action((service: string, flags: ExportFlags & ClusterFlags) =>
    inSessionByName([service], flags, async (session) =>
      (await import('@flotilla/compose/commands/container/cp')).exportFiles(session, flags),
    ),
  );

  const cp = group
    .command('cp <source> <destination>')
    .description(
      'copy files between SERVICE:PATH and this machine; use - for a tar archive on standard input or output',
    )
    .option(
      '--index <number>',
      'replica to use, counted from 1 (default: copy from the first replica, or to all replicas)',
      parsePositiveInteger,
    )
    .option('--all', 'include containers created by `compose run`')
    .option(
      '-a, --archive',
      'preserve file owners (by default, copies belong to root in the container, and to you on this machine)',
    )
    .option('-L, --follow-link', 'if the source is a symbolic link, copy its target');
  withCluster(cp).action(async (source: string, destination: string, flags: CpFlags & ClusterFlags) => {
    const { cp: copyFiles, parseCopy } = await import('@flotilla/compose/commands/container/cp');
    const copy = parseCopy(source, destination);
    return inSessionByName([copy.service], flags, (session) => copyFiles(session, copy, flags));
  });
}
