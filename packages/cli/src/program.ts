/**
 * Assembles all interactive commands of `flotilla`. Daemons are dispatched earlier, in main.ts, and are registered here
 * only so that the help lists them. Each command loads its code when it runs, so that `up` can start processes before
 * it loads code that it needs only later.
 */
import { readFileSync } from 'node:fs';
import { packageFiles } from '@flotilla/cluster';
import { daemons } from '@flotilla/base/daemon';
import { Command } from 'commander';
import { addAddonsCommands } from './addons/commands.ts';
import { addBackupCommands } from './backup/commands.ts';
import { addCertsCommand } from './certs/commands.ts';
import { addChaosCommand } from './chaos/commands.ts';
import { useClusterProcessSettings } from './process-settings.ts';
import { addClustersCommands } from './clusters/commands.ts';
import { addCompletionCommands } from './completion/commands.ts';
import { addComposeCommands } from './compose/command-line/commands.ts';
import { addDashboardCommand } from './dashboard/commands.ts';
import { addEndpointsCommand } from './endpoints/commands.ts';
import { addFilesCommands } from './files/commands.ts';
import { refuseHelpForUnknownCommands, shortenProgramHelp } from './help-requests.ts';
import { addImageCommands } from './image/commands.ts';
import { addLocalCommands } from './local-cluster/commands.ts';
import { addWaitsForStart } from './local-cluster/turns.ts';
import { addUpCommand } from './local-cluster/up-command.ts';
import { addMachineCommands } from './machine/commands.ts';
import { addNodeCommands } from './node/commands.ts';
import { addObjectCommands } from './objects/commands.ts';
import { refuseConflictingFlags } from './repeated-flags.ts';
import { addSchedulingCommands } from './scheduling/commands.ts';
import { addStatusCommand } from './status/commands.ts';
import { addDockerEnvCommand } from './swarm/commands.ts';
import type { ProgramContext } from './terminal/context.ts';
import { addTimeoutFlags } from './timeout-flag.ts';
import { addTokenCommands } from './token/commands.ts';
import { addVolumeCommands } from './volume/commands.ts';

/**
 * Creates the commander program with all commands. Instead of exiting the process, the program throws a
 * `CommanderError` that carries the exit code.
 */
export function createProgram(context: ProgramContext, startTimeout = context.waits?.startTimeout): Command {
  const manifest = JSON.parse(readFileSync(packageFiles.manifest, 'utf8')) as { readonly version: string };
  const version = `flotilla ${manifest.version} (Node ${process.version})`;
  const program = new Command('flotilla')
    .description('A Kubernetes cluster in one command.')
    .version(version, '--version', 'print the version')
    // A flag belongs to the command that it follows, so that the two `-f` in `compose -f FILE logs -f` are parsed as
    // different flags.
    .enablePositionalOptions()
    // The subcommands inherit these settings.
    .exitOverride()
    .configureOutput({ writeOut: (text) => context.screen.writeRaw(text) })
    .showHelpAfterError('(use --help for usage)');
  program.commandsGroup('A local cluster:');
  addUpCommand(program, context);
  addLocalCommands(program, context);
  addChaosCommand(program, context);
  addVolumeCommands(program, context);
  addFilesCommands(program, context);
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
  addComposeCommands(program, context, manifest.version);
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
  addTimeoutFlags(program, startTimeout);
  refuseConflictingFlags(program);
  refuseHelpForUnknownCommands(program);
  shortenProgramHelp(program);
  useClusterProcessSettings(program);
  addWaitsForStart(program, context);
  return program;
}
