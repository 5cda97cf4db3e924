/**
 * The commands that people type. Daemons are dispatched earlier, in main.ts; here they only get their line in the
 * help. A command loads its code when it runs: `up` starts processes before it loads what it will only need later.
 */
import { readFileSync } from 'node:fs';
import { systemClock } from '@flotilla/base';
import { packageFiles } from '@flotilla/cluster';
import { daemons } from '@flotilla/cluster/daemon';
import { Command, InvalidArgumentError, Option } from 'commander';
import type { KubeConnection } from '@flotilla/sdk';
import { addAddonsCommands, addDockerEnvCommand } from './addons/commands.ts';
import { addBackupCommands } from './backup/commands.ts';
import { certsHelp, runCerts } from './certs/certs.ts';
import { type ClusterChoice, chooseKubeconfig, namedCluster } from './cluster-choice/choose-cluster.ts';
import { addChaosCommand } from './chaos/commands.ts';
import {
  type KubeFlags,
  withKube,
  withNameArgument,
  withNamedChoice,
  withState,
} from './cluster-choice/cluster-flags.ts';
import { addClustersCommands } from './clusters/commands.ts';
import { addCompletionCommands } from './completion/commands.ts';
import { addComposeCommands } from './compose/commands.ts';
import type { ProgramContext } from './terminal/context.ts';
import { addDashboardCommand } from './dashboard/commands.ts';
import { addEndpointsCommand } from './endpoints/commands.ts';
import { addImageCommands } from './image/commands.ts';
import type { KubeconfigFlags } from './local-cluster/kubeconfig.ts';
import type { ListFlags } from './local-cluster/list.ts';
import { addMachineCommands } from './machine/commands.ts';
import { addNodeCommands } from './node/commands.ts';
import { addSchedulingCommands } from './scheduling/commands.ts';
import { type TimeoutFlag, createPodWait, withPodTimeout } from './terminal/pod-wait.ts';
import { addTokenCommands } from './token/commands.ts';
import { addUpCommand } from './local-cluster/up-command.ts';
import { addVolumeCommands } from './volume/commands.ts';

export function createProgram(context: ProgramContext): Command {
  const manifest = JSON.parse(readFileSync(packageFiles.manifest, 'utf8')) as { readonly version: string };
  const version = `flotilla ${manifest.version} (Node ${process.version})`;
  const program = new Command('flotilla')
    .description('A Kubernetes cluster in one command.')
    .version(version, '--version', 'print the version')
    // `compose -f FILE logs -f` has two different flags.
    .enablePositionalOptions()
    .showHelpAfterError('(use --help for usage)');
  program.commandsGroup('A local cluster:');
  addUpCommand(program, context);
  addLocalCommands(program, context);
  addChaosCommand(program, context);
  addVolumeCommands(program, context);
  program.commandsGroup('A cluster of several machines (as root):');
  addMachineCommands(program, context);
  addTokenCommands(program, context);
  addBackupCommands(program, context);
  program.commandsGroup('Any cluster:');
  addStatusCommand(program, context);
  addEndpointsCommand(program, context);
  addNodeCommands(program, context);
  addAddonsCommands(program, context);
  addObjectCommands(program, context);
  addDashboardCommand(program, context);
  addSchedulingCommands(program, context);
  addImageCommands(program, context);
  addDockerEnvCommand(program, context, manifest.version);
  addComposeCommands(program, context);
  addClustersCommands(program, context);
  program.commandsGroup('Single components:');
  for (const { kind, summary } of daemons) program.command(kind).description(summary).allowUnknownOption();
  program.commandsGroup('Other commands:').helpCommand('help [command]', 'display help for a command');
  addCertsCommand(program, context);
  addCompletionCommands(program, context);
  const say = (line: string): void => context.screen.write(`${line}\n`);
  program
    .command('envtest')
    .description('print the directory of the envtest binaries, for testing Go operators')
    .action(() => say(packageFiles.envtest));
  program
    .command('example')
    .description('print an example manifest: a web server with three replicas')
    .action(() => context.screen.write(readFileSync(packageFiles.example, 'utf8')));
  program
    .command('version')
    .description('print the version')
    .action(() => say(version));
  return program;
}

function addLocalCommands(program: Command, context: ProgramContext): void {
  const { screen } = context;
  withPodTimeout(withNameArgument(program.command('down')))
    .description('stop a cluster, and give each pod its grace period to exit')
    .option('--service', 'also remove the service of `up --service`')
    .action(async (_name: unknown, flags: ClusterChoice & TimeoutFlag & { service?: boolean }) => {
      const { removeService, runDown } = await import('./local-cluster/down.ts');
      const podWait = createPodWait(flags, context);
      if (flags.service === true) screen.write(`${await removeService(flags, podWait)}\n`);
      else screen.write(`cluster ${await runDown(flags, podWait)} is down\n`);
    });
  withState(program.command('list'))
    .description('list your clusters, in all directories')
    .addOption(new Option('-o, --output <format>', 'output format').choices(['json']))
    .action(async (flags: ListFlags) => screen.write(`${(await import('./local-cluster/list.ts')).listText(flags)}\n`));
  withNamedChoice(program.command('kubeconfig'))
    .description("print a cluster's kubeconfig, or merge it into yours")
    .option(
      '--merge [file]',
      'add its context to this file (default: $KUBECONFIG, or ~/.kube/config), and switch to it',
    )
    .option('--keep-context', 'do not switch the current context')
    .addOption(new Option('--path', 'print the path of the file instead of its content').conflicts('merge'))
    .action(async (flags: KubeconfigFlags) =>
      (await import('./local-cluster/kubeconfig.ts')).runKubeconfig(flags, context),
    );
  withPodTimeout(withNameArgument(program.command('destroy')))
    .description('stop a cluster, and remove its objects and volumes')
    .option('-y, --yes', 'do not ask for confirmation')
    .action(async (_name: unknown, flags: ClusterChoice & TimeoutFlag & { yes?: boolean }) => {
      const { runDestroy } = await import('./local-cluster/destroy.ts');
      const cluster = await runDestroy({ ...flags, name: namedCluster(flags) }, () => createPodWait(flags, context));
      screen.write(`cluster ${cluster} is destroyed\n`);
    });
  program
    .command('doctor')
    .description('check what this machine allows, and show how to fix what it lacks')
    .action(async () => (await import('./local-cluster/doctor.ts')).runDoctor(context));
}

function addStatusCommand(program: Command, context: ProgramContext): void {
  const { screen, env } = context;
  withNameArgument(program.command('status'))
    .description('show what is wrong with a cluster, and its members, nodes and processes')
    .option(
      '--kubeconfig <file>',
      'show the cluster of this kubeconfig (default: the one on this machine, or that of $KUBECONFIG)',
    )
    .action(async (_name: unknown, choice: ClusterChoice & { kubeconfig?: string }) => {
      const { statusText } = await import('./status/status.ts');
      screen.write(`${await statusText({ ...choice, env }, context)}\n`);
    });
}

function addCertsCommand(program: Command, { screen }: ProgramContext): void {
  interface CertsFlags {
    readonly dir: string;
    readonly client?: readonly string[];
    readonly days: string;
    readonly force?: boolean;
  }
  const gather = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];
  program
    .command('certs [members...]')
    .description('generate a CA and TLS certificates for store members and clients')
    .option('--dir <directory>', 'output directory', 'certs')
    .option('--client <name>', 'generate a certificate for this client; may be repeated', gather)
    .option('--days <days>', 'validity in days', '365')
    .option('--force', 'replace existing certificates; the CA is kept')
    .addHelpText('after', () => certsHelp)
    .action(async (members: string[], { dir: directory, client: clients = [], days, force = false }: CertsFlags) => {
      screen.write(`${await runCerts({ members, directory, clients, days, force, nowMs: systemClock.wallMs() })}\n`);
    });
}

function addObjectCommands(program: Command, context: ProgramContext): void {
  const { screen, env, signal } = context;
  const say = (line: string): void => screen.write(`${line}\n`);
  const loadManifests = async (files: readonly string[] = []) =>
    files.flatMap((await import('@flotilla/sdk/manifests')).readManifests);
  const fileHelp = 'manifest file or directory; - for standard input; may be repeated';
  const gatherFiles = (file: string, before: readonly string[] = []): readonly string[] => {
    if (/^https?:/.test(file)) throw new InvalidArgumentError('URLs are not supported.');
    return [...before, file];
  };
  const connected = async (flags: KubeFlags, use: (connection: KubeConnection) => Promise<void>): Promise<void> => {
    const { openKubeConnection } = await import('@flotilla/sdk');
    const connection = await openKubeConnection(chooseKubeconfig({ ...flags, env }));
    try {
      await use(connection);
    } finally {
      connection.close();
    }
  };

  interface GetFlags extends KubeFlags {
    readonly allNamespaces?: boolean;
    readonly selector?: string;
    readonly output?: 'wide' | 'yaml' | 'json' | 'name';
  }
  withKube(program.command('get <objects...>'))
    .description('show objects: get pods, get po,svc, get all, get TYPE NAME…, get TYPE/NAME…')
    .option('-A, --all-namespaces', 'list objects across all namespaces')
    .option('-l, --selector <labels>', 'label selector, such as app=web')
    .addOption(new Option('-o, --output <format>', 'output format').choices(['wide', 'yaml', 'json', 'name']))
    .action((args: string[], flags: GetFlags) =>
      connected(flags, async (connection) => {
        const { getObjects } = await import('./objects/get.ts');
        const namespace = flags.allNamespaces ? undefined : flags.namespace;
        // Tables are printable already, and JSON and YAML must keep their values.
        const tell = (text: string): void => screen.writeRaw(`${text}\n`);
        await getObjects(connection, args, { namespace, selector: flags.selector, output: flags.output, tell });
      }),
    );

  withKube(program.command('top'))
    .description('show the usage, request and recommendation of each container')
    .option('-A, --all-namespaces', 'list pods across all namespaces')
    .action(async (flags: KubeFlags & { allNamespaces?: boolean }) => {
      const { top } = await import('./objects/top.ts');
      say(await top(chooseKubeconfig({ ...flags, env }), flags.allNamespaces ? undefined : flags.namespace, signal));
    });

  withKube(program.command('apply'))
    .description('create or update the objects in a manifest')
    .requiredOption('-f, --filename <file>', fileHelp, gatherFiles)
    .action(async (flags: KubeFlags & { filename: string[] }) => {
      const manifests = await loadManifests(flags.filename);
      const { applyManifests } = await import('./objects/apply.ts');
      return connected(flags, (connection) =>
        applyManifests(connection, manifests, { namespace: flags.namespace, tell: say }),
      );
    });

  withKube(program.command('delete [objects...]'))
    .description('delete objects: delete -f FILE, delete TYPE NAME…, delete TYPE/NAME…')
    .option('-f, --filename <file>', fileHelp, gatherFiles)
    .option('-l, --selector <labels>', 'label selector, such as app=web')
    .option('--all', 'delete all objects of the given types in the namespace')
    .option('--ignore-not-found', 'treat a missing object as deleted')
    .action(async (args: string[], flags: KubeFlags & { filename?: string[]; selector?: string; all?: boolean }) => {
      const manifests = await loadManifests(flags.filename);
      const { deleteObjects } = await import('./objects/delete.ts');
      return connected(flags, (connection) => deleteObjects(connection, args, { ...flags, manifests, tell: say }));
    });

  withKube(program.command('url [name]'))
    .description('print the URL at which NAME, service/NAME or ingress/NAME answers; without a name, list all')
    .action((name: string | undefined, flags: KubeFlags) =>
      connected(flags, async (connection) => {
        const { allUrls, urlsOf } = await import('./objects/url.ts');
        const scope = { connection, namespace: flags.namespace };
        say(await (name === undefined ? allUrls(scope) : urlsOf(scope, name)));
      }),
    );

  interface LogsFlags extends KubeFlags {
    readonly container?: string;
    readonly follow?: boolean;
    readonly previous?: boolean;
    readonly tail?: string;
  }
  withKube(program.command('logs <pod>'))
    .description('print the logs of a pod, or of one pod of TYPE/NAME, such as deploy/web')
    .option('-c, --container <name>', 'container name')
    .option('-f, --follow', 'stream the logs')
    .option('-p, --previous', "print the logs of the container's previous run")
    .option('--tail <lines>', 'number of recent lines to print')
    .action((of: string, flags: LogsFlags) =>
      connected(flags, async (connection) => {
        const { printLogs } = await import('./objects/logs.ts');
        await printLogs(connection, { ...flags, of, write: screen.writeRaw, signal });
      }),
    );
}
