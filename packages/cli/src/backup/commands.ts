/** The flags of `flotilla backup`, `restore`, `recover`, `snapshot` and `volume restore`. */
import { type Command, Option } from 'commander';
import type { PassphraseFlags, RecoverFlags, ScheduleFlags } from './backup.ts';
import type { BackupListFlags, BackupScheduleFlags, RestoreFlags, VolumeRestoreFlags } from './repository-backups.ts';
import { withMachineState, withSetUp } from '../machine/commands.ts';
import type { StateFlags } from '../machine/machine.ts';
import type { ProgramContext } from '../terminal/context.ts';

const load = () => import('./backup.ts');
const loadRepository = () => import('./repository-backups.ts');

const passphrase = [
  '--passphrase-file <file>',
  'file whose first line is the passphrase (default: standard input)',
] as const;

const repositoryFlags = ['repository', 'passwordFile', 'envFile', 'sshKey', 'sshKnownHosts'] as const;

function withRepository(command: Command): Command {
  return command
    .option('--repository <repo>', 'a restic repository: a directory, sftp:USER@HOST:PATH or s3:URL/BUCKET')
    .option('--password-file <file>', "file with the repository's password")
    .option('--env-file <file>', 'file with NAME=VALUE lines for restic, such as AWS_ACCESS_KEY_ID')
    .option('--ssh-key <file>', "private key for SFTP, without a passphrase (default: root's SSH configuration)")
    .option('--ssh-known-hosts <file>', "known_hosts file with the SFTP server's key (default: root's)");
}

function addBackupGroup(program: Command, context: ProgramContext): void {
  const backup = program
    .command('backup')
    .description('back up a cluster of machines to a repository or to one file; run it on a server');
  withRepository(withMachineState(backup.command('schedule')))
    .description('set up, show or change the backups of store, keys, volumes and shared images with restic')
    .option('--interval <duration>', 'time between backups; with 0 only `backup now` takes one (at first: 24h)')
    .option('--keep <count>', 'number of backups to keep of the store and of each claim (at first: 7)')
    .addOption(
      new Option('--off', 'stop taking backups, and forget the repository and its password').conflicts([
        ...repositoryFlags,
        'interval',
        'keep',
      ]),
    )
    .action(async (flags: BackupScheduleFlags) => (await loadRepository()).schedule(flags, context));
  withMachineState(backup.command('now'))
    .description('take a backup into the repository; the exit code is 1 unless it is complete')
    .action(async (flags: StateFlags) => (await loadRepository()).now(flags, context));
  withRepository(withMachineState(backup.command('list')))
    .description("list this cluster's complete backups; with --repository, those of all clusters in it, on any machine")
    .addOption(new Option('-o, --output <format>', 'print JSON instead of a table').choices(['json']))
    .action(async (flags: BackupListFlags) => (await loadRepository()).list(flags, context));
  withMachineState(backup.command('file [file]', { isDefault: true }))
    .description("write only the store and the cluster's keys to one encrypted file; `backup FILE` does the same")
    .option(...passphrase)
    .action(async (file: string | undefined, flags: StateFlags & PassphraseFlags) =>
      (await load()).backup(file, flags, context),
    );
}

function addRestore(program: Command, context: ProgramContext): void {
  withRepository(withSetUp(program.command('restore [file]')))
    .description('bring a cluster back from a repository or a backup file, with this new machine as its only server')
    .option('--backup <id>', 'the backup of the store to use, from `backup list` (default: the newest)')
    .option('--virtual-ip <address>', "the cluster's virtual address, or `none` (default: that of the backup)")
    .option(
      '--old-machines-are-off',
      "declare the old cluster's machines off: remove their nodes, and restore all volumes here",
    )
    .addOption(new Option(...passphrase).conflicts('repository'))
    .action(async (file: string | undefined, flags: RestoreFlags & PassphraseFlags, command: Command) => {
      if (file === undefined) return (await loadRepository()).restore(flags, context);
      if ([...repositoryFlags, 'backup', 'oldMachinesAreOff'].some((name) => name in flags))
        command.error('error: the flags for a repository do not apply to a backup file');
      return (await load()).restore(file, flags, context);
    });
}

export function addVolumeRestore(volume: Command, context: ProgramContext): void {
  withMachineState(volume.command('restore <claim>'))
    .description("bring a claim's files back from the backup repository; run it on a server")
    .option('-n, --namespace <name>', "the claim's namespace", 'default')
    .option('--backup <id>', 'the backup to use, from `backup list` (default: the newest)')
    .option('--to <node>', "the node that gets the files (default: the claim's own, or another if that was removed)")
    .option(
      '--node <node>',
      'for a claim with different files on each node, the node whose backup is used; otherwise like --to',
    )
    .option('--replace', 'discard the files that the claim has')
    .action(async (name: string, flags: VolumeRestoreFlags) =>
      (await loadRepository()).restoreVolume(name, flags, context),
    );
}

export function addBackupCommands(program: Command, context: ProgramContext): void {
  addBackupGroup(program, context);
  addRestore(program, context);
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
