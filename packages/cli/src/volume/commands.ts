/** Defines the `flotilla volume` command, with its subcommands and flags. */
import { type Command, Option } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import { addVolumeRestore } from '../backup/commands.ts';
import { type KubeFlags, withKube } from '../cluster-choice/cluster-flags.ts';

type NodeFlags = KubeFlags & { node?: string };

const load = () => import('./volume.ts');

const targetNodeHelp =
  "node to put the data on (default: the claim's node or, if that was removed, a node that suits the claim's pods)";

export function defineVolume(group: Command, context: ProgramContext): void {
  const { screen, env, signal, waits } = context;
  withKube(group.command('list'))
    .alias('ls')
    .description(
      'list PersistentVolumeClaims with their node, state, used size and last backup, the trash, and unreferenced directories',
    )
    .option('-A, --all-namespaces', 'list the claims of all namespaces')
    .addOption(new Option('-o, --output <format>', 'print JSON instead of a table').choices(['json']))
    .action(async (flags: KubeFlags & { allNamespaces?: boolean; output?: 'json' }) =>
      screen.write(`${await (await load()).listText({ ...flags, env, signal, waits })}\n`),
    );
  withKube(group.command('create <name>'))
    .description('create an empty volume, unless it already exists; Compose projects can use it as an external volume')
    .action(async (name: string, flags: KubeFlags) => (await load()).runCreate({ ...flags, name, env, signal, waits }));
  withKube(group.command('export <claim>'))
    .description("write a PersistentVolumeClaim's files to a tar archive, with the file owners that pods see")
    .option(
      '-o, --output <file>',
      'archive file to write; it is compressed if the name ends in .gz, .bz2, .xz or .zst (default: standard output)',
    )
    .option('--node <name>', 'node to read from, for a claim that has separate files on each node')
    .action(async (name: string, flags: NodeFlags & { output?: string }) =>
      (await load()).runExport({ ...flags, name, archive: flags.output ?? '-', env, signal, waits }),
    );
  withKube(group.command('import <claim> <file>'))
    .description(
      "fill a PersistentVolumeClaim from a tar archive (- for standard input); the claim's pods are stopped during the import",
    )
    .option('--replace', "move the claim's existing files to the trash")
    .option('--node <name>', targetNodeHelp)
    .option('--drop-attributes', "go on even if the node can't store the files' extended attributes or ACLs")
    .action(async (name: string, archive: string, flags: NodeFlags & { replace?: boolean; dropAttributes?: boolean }) =>
      (await load()).runImport({ ...flags, name, archive, env, signal, waits }),
    );
  withKube(group.command('move <claim>'))
    .description(
      'move a PersistentVolumeClaim to another node: stop its pods, copy and verify its data, and start the pods there',
    )
    .requiredOption('--to <node>', 'node to move the data to')
    .action(async (name: string, flags: KubeFlags & { to: string }) =>
      (await load()).runMove({ ...flags, name, env, signal, waits }),
    );
  addVolumeRestore(group, context);
  withKube(group.command('reset <claim>'))
    .description(
      'let a PersistentVolumeClaim start without data that is missing, stranded or not restored; no data is deleted',
    )
    .option('--node <name>', targetNodeHelp)
    .action(async (name: string, flags: NodeFlags) => (await load()).runReset({ ...flags, name, env, signal, waits }));
  addDiskCommands(group, context);
}

function addDiskCommands(group: Command, { screen, env, signal, waits }: ProgramContext): void {
  withKube(group.command('undelete <claim>'))
    .description(
      "bring back a claim's files from the trash or an unreferenced directory; give its name, or an ID from `volume list`",
    )
    .option('--as <name>', 'give the files to another claim of the same namespace')
    .option('--replace', "move the claim's existing files to the trash")
    .action(async (name: string, flags: KubeFlags & { as?: string; replace?: boolean }) =>
      (await load()).runUndelete({ ...flags, name, env, signal, waits }),
    );
  withKube(group.command('purge <id...>'))
    .description('delete entries of the trash or unreferenced directories for good, by their IDs from `volume list`')
    .option('-y, --yes', 'do not ask for confirmation')
    .action(async (ids: string[], flags: KubeFlags & { yes?: boolean }) =>
      (await load()).runPurge({ ...flags, env, signal, waits }, ids),
    );
  withKube(group.command('clean <claim> <command...>'))
    .description("run a command, given after --, in a claim's directory, even if the claim has filled its disk")
    .option('--image <name>', "image that has the command (default: the image of the claim's pods)")
    .action(async (name: string, command: string[], flags: KubeFlags & { image?: string }) =>
      (await load()).runClean({ ...flags, name, command, env, signal, waits }, (text) => screen.write(text)),
    );
  withKube(group.command('resume <claim>'))
    .description('let the pods of a claim start again that were stopped because it filled its disk')
    .action(async (name: string, flags: KubeFlags) => (await load()).runResume({ ...flags, name, env, signal, waits }));
}
