/** Defines the subcommands of `flotilla compose` that show the state of a project. */
import { type Command, Option } from 'commander';
import {
  type Actions,
  type ClusterFlags,
  collectRepeatedFlag,
  hiddenOption,
  parsePositiveInteger,
  withCluster,
  withLogFormat,
} from '../actions.ts';
import type { EventsFlags } from '@flotilla/compose/commands/events';
import type { ImagesFlags } from '../images.ts';
import type { LogsFlags } from '@flotilla/compose/commands/logs';
import type { LsFlags } from '../ls.ts';
import type { PortFlags, PsFlags } from '../ps.ts';
import type { StatsFlags } from '../usage.ts';
import type { VolumesFlags } from '../volumes.ts';

const formatOption = (): Option =>
  new Option(
    '--format <format>',
    "table, json, or a template of fields, such as '{{.Name}}' or 'table {{.Name}}'",
  ).default('table');

export function addInspectionCommands(
  group: Command,
  { inSessionByName: inSession, invocation, clusterRequest }: Actions,
): void {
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
    (await import('../ls.ts')).ls(clusterRequest(flags), flags, invocation([]).print),
  );

  const ps = group
    .command('ps [services...]')
    .description("list the services' replicas")
    .option('-a, --all', 'include exited and stopped replicas, and containers created by `compose run`')
    .option('-q, --quiet', "print only the replicas' IDs")
    .option('--services', "print only the services' names")
    .option(
      '--status <status>',
      'list only replicas with this status: created, running, paused, restarting, removing or exited; may be repeated',
      collectRepeatedFlag,
    )
    .option('--filter <status=status>', 'the same as --status')
    .option('--orphans=false', 'omit services that are not in the compose file')
    .addOption(hiddenOption('--orphans'))
    .addOption(hiddenOption('--no-trunc'))
    .addOption(formatOption());
  withCluster(ps).action((services: string[], flags: PsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('../ps.ts')).ps(session, flags)),
  );

  const volumes = group
    .command('volumes [services...]')
    .description("list the project's named and anonymous volumes")
    .option('-q, --quiet', 'print only the names of the PersistentVolumeClaims')
    .addOption(formatOption())
    .addOption(new Option('--prune', 'delete the dangling anonymous volumes, with their data').conflicts('quiet'));
  withCluster(volumes).action((services: string[], flags: VolumesFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('../volumes.ts')).volumes(session, flags)),
  );

  const logs = group
    .command('logs [services...]')
    .description("print the services' logs")
    .option('-f, --follow', 'keep streaming the logs, including those of new replicas')
    .option('-n, --tail <lines>', 'number of recent lines to print for each replica', 'all')
    .option('--since <time>', 'print only lines since this time, or since a duration ago, such as 42m')
    .option('--until <time>', 'print only lines before this time, or before a duration ago')
    .option('-t, --timestamps', 'print timestamps')
    .option('--index <number>', 'print only the logs of this replica, counted from 1', parsePositiveInteger);
  withCluster(withLogFormat(logs)).action((services: string[], flags: LogsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/logs')).logs(session, flags),
    ),
  );
}

export function addReplicaCommands(group: Command, { inSessionByName: inSession, images }: Actions): void {
  const port = group
    .command('port')
    .argument('<service>')
    .argument('<port>', 'port in the container', parsePositiveInteger)
    .description("print the address at which a service's port is published")
    .option(
      '--index <number>',
      'replica that must be running, counted from 1; all replicas share the port',
      parsePositiveInteger,
    )
    .option('--protocol <protocol>', 'tcp or udp', 'tcp');
  withCluster(port).action((service: string, target: number, flags: PortFlags & ClusterFlags) =>
    inSession([service], flags, async (session) => (await import('../ps.ts')).port(session, target, flags)),
  );

  const listImages = group
    .command('images [services...]')
    .description("list the replicas' images")
    .option('-q, --quiet', 'print only the image IDs')
    .addOption(new Option('--format <format>', 'output format').choices(['table', 'json']).default('table'));
  withCluster(listImages).action((services: string[], flags: ImagesFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('../images.ts')).listImages(session, flags, images(flags)),
    ),
  );

  const top = group.command('top [services...]').description("list the replicas' processes");
  withCluster(top).action((services: string[], flags: ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('../usage.ts')).top(session)),
  );

  const stats = group
    .command('stats [services...]')
    .description("print the replicas' CPU and memory usage every 5 s")
    .option('-a, --all', 'include exited replicas')
    .option('--no-stream', 'print the usage once')
    .addOption(formatOption())
    .addOption(hiddenOption('--no-trunc'));
  withCluster(stats).action((services: string[], flags: StatsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) => (await import('../usage.ts')).stats(session, flags)),
  );

  const events = group
    .command('events [services...]')
    .description('print a line whenever a container starts or exits')
    .option('--json', 'print each event as a JSON object')
    .option('--until <time>', 'exit at this time');
  withCluster(events).action((services: string[], flags: EventsFlags & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/events')).events(session, flags),
    ),
  );

  const wait = group
    .command('wait <services...>')
    .description("wait until the services' containers have exited, and exit with their exit code")
    .option('--down-project', 'then remove all services of the project, as `down --remove-orphans` does');
  withCluster(wait).action((services: string[], flags: { downProject?: boolean } & ClusterFlags) =>
    inSession(services, flags, async (session) =>
      (await import('@flotilla/compose/commands/events')).wait(session, flags, images(flags)),
    ),
  );
}
