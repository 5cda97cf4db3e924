/** The subcommands and flags of `flotilla volume`. */
import { type Command, Option } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import { addVolumeRestore } from '../backup/commands.ts';
import { type KubeFlags, withKube } from '../cluster-choice/cluster-flags.ts';

type NodeFlags = KubeFlags & { node?: string };

const targetNodeHelp = "the node that gets the data (default: the claim's; if that is gone, one that suits its pods)";

export function addVolumeCommands(program: Command, context: ProgramContext): void {
  const { screen, env, signal, waits } = context;
  const load = () => import('./volume.ts');
  const group = program
    .command('volume')
    .description('create, list, export, import, move and restore the data of PersistentVolumeClaims');
  withKube(group.command('list'))
    .alias('ls')
    .description('show each claim with its node, its state, its used size and its last backup')
    .option('-A, --all-namespaces', 'list the claims of all namespaces')
    .addOption(new Option('-o, --output <format>', 'print JSON instead of a table').choices(['json']))
    .action(async (flags: KubeFlags & { allNamespaces?: boolean; output?: 'json' }) =>
      screen.write(`${await (await load()).listText({ ...flags, env, signal, waits })}\n`),
    );
  withKube(group.command('create <name>'))
    .description('create an empty volume that Compose projects can use as external, unless it exists')
    .action(async (name: string, flags: KubeFlags) => (await load()).runCreate({ ...flags, name, env, signal, waits }));
  withKube(group.command('export <claim>'))
    .description("write a claim's files to a tar archive, with the owners that pods see")
    .option('-o, --output <file>', 'the archive; .gz, .bz2, .xz and .zst are compressed (default: standard output)')
    .option('--node <name>', 'the node to read from, for a claim that has different files on each node')
    .action(async (name: string, flags: NodeFlags & { output?: string }) =>
      (await load()).runExport({ ...flags, name, archive: flags.output ?? '-', env, signal, waits }),
    );
  withKube(group.command('import <claim> <file>'))
    .description('fill a claim from a tar archive (- for standard input); its pods are stopped meanwhile')
    .option('--replace', 'discard the files that the claim has')
    .option('--node <name>', targetNodeHelp)
    .action(async (name: string, archive: string, flags: NodeFlags & { replace?: boolean }) =>
      (await load()).runImport({ ...flags, name, archive, env, signal, waits }),
    );
  withKube(group.command('move <claim>'))
    .description("stop a claim's pods, copy and verify its data, and start the pods on another node")
    .requiredOption('--to <node>', 'the node that gets the data')
    .action(async (name: string, flags: KubeFlags & { to: string }) =>
      (await load()).runMove({ ...flags, name, env, signal, waits }),
    );
  addVolumeRestore(group, context);
  withKube(group.command('reset <claim>'))
    .description('let a claim whose data is missing or stranded start empty; this deletes nothing')
    .option('--node <name>', targetNodeHelp)
    .action(async (name: string, flags: NodeFlags) => (await load()).runReset({ ...flags, name, env, signal, waits }));
}
