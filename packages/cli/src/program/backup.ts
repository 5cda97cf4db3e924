/** The flags of `flotilla backup`, `restore`, `recover` and `snapshot`. */
import type { Command } from 'commander';
import type { PassphraseFlags, RecoverFlags, ScheduleFlags } from '../commands/backup.ts';
import { withMachineState, withSetUp } from './machine.ts';
import type { SetUpFlags, StateFlags } from '../commands/machine.ts';
import type { ProgramContext } from '../commands/context.ts';

const load = () => import('../commands/backup.ts');

export function addBackupCommands(program: Command, context: ProgramContext): void {
  const passphrase = [
    '--passphrase-file <file>',
    'file whose first line is the passphrase (default: standard input)',
  ] as const;
  withMachineState(program.command('backup [file]'))
    .description("write the store and the cluster's keys to one encrypted file; run it on a server")
    .option(...passphrase)
    .action(async (file: string | undefined, flags: StateFlags & PassphraseFlags) =>
      (await load()).backup(file, flags, context),
    );
  withSetUp(program.command('restore <file>'))
    .description('bring a cluster back from a backup, with this new machine as its only server')
    .option(...passphrase)
    .action(async (file: string, flags: SetUpFlags & PassphraseFlags) => (await load()).restore(file, flags, context));
  withMachineState(program.command('recover'))
    .description('after a lost quorum, go on with this server alone; its old data is kept')
    .option('--snapshot <file>', "go back to this snapshot instead of using the server's data")
    .option('--force', 'recover even though the cluster serves')
    .option('--foreground', 'run until stopped instead of starting the systemd unit')
    .action(async (flags: RecoverFlags) => (await load()).recover(flags, context));

  const snapshot = program.command('snapshot').description("manage this server's snapshots of the store");
  withMachineState(snapshot.command('list'))
    .description('list the snapshots on this server')
    .action(async (flags: StateFlags) => (await load()).listSnapshots(flags, context));
  withMachineState(snapshot.command('save'))
    .description('take a snapshot now')
    .action(async (flags: StateFlags) => (await load()).saveSnapshot(flags, context));
  withMachineState(snapshot.command('schedule'))
    .description('show or change the schedule of all servers')
    .option('--interval <duration>', 'time between snapshots, such as 1h; 0 turns them off')
    .option('--retention <count>', 'number of snapshots that each server keeps')
    .action(async (flags: ScheduleFlags) => (await load()).schedule(flags, context));
}
