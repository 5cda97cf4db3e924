/** The subcommands and flags of `flotilla volume`. */
import type { Command } from 'commander';
import type { ProgramContext } from '../commands/context.ts';
import { type KubeFlags, withKube } from './cluster-flags.ts';

export function addVolumeCommands(program: Command, { env, signal }: ProgramContext): void {
  const load = () => import('../commands/volume.ts');
  const group = program.command('volume').description('export and import the files of a PersistentVolumeClaim');
  withKube(group.command('export <claim>'))
    .description("write a claim's files to a tar archive, with the owners that pods see")
    .option('-o, --output <file>', 'the archive; NAME.tar.gz is compressed (default: standard output)')
    .action(async (name: string, flags: KubeFlags & { output?: string }) =>
      (await load()).runExport({ ...flags, name, archive: flags.output ?? '-', env, signal }),
    );
  withKube(group.command('import <claim> <file>'))
    .description('fill a claim that no pod uses from a tar archive (- for standard input)')
    .option('--replace', 'discard the files that the claim has')
    .action(async (name: string, archive: string, flags: KubeFlags & { replace?: boolean }) =>
      (await load()).runImport({ ...flags, name, archive, env, signal }),
    );
}
