/** Defines the commands `flotilla backup`, `restore`, `recover`, `snapshot` and `volume restore`, with their flags. */
import { type Command, Option } from 'commander';
import type { PassphraseFlags, RecoverFlags, ScheduleFlags } from './backup.ts';
import type {
  BackupDeleteFlags,
  BackupListFlags,
  BackupPolicyFlags,
  BackupScheduleFlags,
  RestoreFlags,
  VolumeRestoreFlags,
} from './repository-backups.ts';
import type { NamespaceRestoreFlags } from './restore-namespace.ts';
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
    .option(
      '--ssh-key <file>',
      "private key file for SFTP, without a passphrase (default: use root's SSH configuration)",
    )
    .option('--ssh-known-hosts <file>', "known_hosts file with the SFTP server's key (default: root's known_hosts)");
}

export function defineBackup(backup: Command, context: ProgramContext): void {
  withRepository(withMachineState(backup.command('schedule')))
    .description('set up, show or change scheduled restic backups of the store, keys, volumes and shared images')
    .option('--interval <duration>', 'time between backups; with 0, only `backup now` takes backups (initially 24h)')
    .option('--at <time>', 'time of day of a backup, as HH:MM in UTC, or `any` (initially any)')
    .option(
      '--keep <count>',
      'number of scheduled backups to keep of the store and of each PersistentVolumeClaim (initially 7)',
    )
    .option('--keep-weekly <count>', 'also keep the last backup of this many weeks (initially 0)')
    .option('--keep-monthly <count>', 'also keep the last backup of this many months (initially 0)')
    .option(
      '--max-wait <duration>',
      "total time to wait for one namespace's hooks and pods (initially half the interval, from 1m to 1h)",
    )
    .addOption(
      new Option(
        '--off',
        "stop taking backups, and remove the repository's location and password from the cluster",
      ).conflicts([...repositoryFlags, 'interval', 'at', 'keep', 'keepWeekly', 'keepMonthly', 'maxWait']),
    )
    .option('-y, --yes', 'do not ask for confirmation of --off')
    .action(async (flags: BackupScheduleFlags) => (await loadRepository()).schedule(flags, context));
  withMachineState(backup.command('now'))
    .description('back up to the configured repository now; exits with 1 if the backup is incomplete or inconsistent')
    .option('--expire', 'let this backup expire like a scheduled one (default: it stays until `backup delete`)')
    .action(async (flags: StateFlags & { expire?: boolean }) => (await loadRepository()).now(flags, context));
  withMachineState(backup.command('delete <id...>'))
    .description('delete backups for good, by their IDs from `backup list`, after showing them')
    .option('--run', 'also delete everything else that the same backup runs have stored')
    .option('--yes', 'do not ask for confirmation')
    .action(async (ids: string[], flags: BackupDeleteFlags) => (await loadRepository()).remove(ids, flags, context));
  withMachineState(backup.command('cancel'))
    .description('cancel the running backup, and let the pods that it has stopped start again')
    .action(async (flags: StateFlags) => (await loadRepository()).cancel(flags, context));
  for (const [policy, description] of [
    ['accept', "let a PersistentVolumeClaim's inconsistent or partial copies count as backups"],
    ['exclude', 'leave a PersistentVolumeClaim out of backups on purpose'],
  ] as const)
    withMachineState(backup.command(`${policy} <claim>`))
      .description(description)
      .option('-n, --namespace <name>', 'namespace of the PersistentVolumeClaim', 'default')
      .option('--undo', 'withdraw this choice')
      .action(async (name: string, flags: BackupPolicyFlags) =>
        (await loadRepository()).setPolicy({ name, policy }, flags, context),
      );
  withRepository(withMachineState(backup.command('list')))
    .description(
      "list this cluster's backups and their outcomes; with --repository, list every cluster's backups in it, from any machine",
    )
    .addOption(new Option('-o, --output <format>', 'print JSON instead of a table').choices(['json']))
    .action(async (flags: BackupListFlags) => (await loadRepository()).list(flags, context));
  withMachineState(backup.command('restore-namespace <name>'))
    .description("restore a namespace's missing objects and claims into the running cluster, after showing the plan")
    .option('--backup <id>', 'ID of the store backup, from `backup list` (default: the newest with this namespace)')
    .option('--as <name>', 'restore into another namespace, to rehearse beside the original')
    .option('--overwrite', 'also revert existing objects, except pods, Jobs and the files of claims')
    .option('--dry-run', 'only show the plan')
    .option('--yes', 'do not ask for confirmation')
    .action(async (name: string, flags: NamespaceRestoreFlags) =>
      (await import('./restore-namespace.ts')).runNamespaceRestore(name, flags, context),
    );
  withMachineState(backup.command('file [file]', { isDefault: true }))
    .description("write only the store and the cluster's keys to one encrypted file; `backup FILE` is short for this")
    .option(...passphrase)
    .action(async (file: string | undefined, flags: StateFlags & PassphraseFlags) =>
      (await load()).backup(file, flags, context),
    );
}

export function defineRestore(command: Command, context: ProgramContext): void {
  withRepository(withSetUp(command.arguments('[file]')))
    .option('--backup <id>', 'ID of the store backup to restore, from `backup list` (default: the newest)')
    .option(
      '--virtual-ip <address>',
      "the cluster's virtual IP address, or `none` (default: the address in the backup)",
    )
    .option(
      '--old-machines-are-off',
      "confirm that the old cluster's machines are off; removes their nodes and restores all volumes here",
    )
    .addOption(new Option(...passphrase).conflicts('repository'))
    .action(async (file: string | undefined, flags: RestoreFlags & PassphraseFlags) => {
      if (file === undefined) return (await loadRepository()).restore(flags, context);
      if ([...repositoryFlags, 'backup', 'oldMachinesAreOff'].some((name) => name in flags))
        command.error('error: repository flags cannot be used when restoring from a backup file');
      return (await load()).restore(file, flags, context);
    });
}

export function addVolumeRestore(volume: Command, context: ProgramContext): void {
  withMachineState(volume.command('restore <claim>'))
    .description("restore a PersistentVolumeClaim's files from the backup repository; run this on a server")
    .option('-n, --namespace <name>', 'namespace of the PersistentVolumeClaim', 'default')
    .option(
      '--backup <id>',
      'ID of the backup to restore, from `backup list` (default: the newest consistent or accepted one)',
    )
    .option('--as <name>', 'restore into a new claim with this name, and leave the original alone')
    .option(
      '--to <node>',
      "node to restore the files to (default: the claim's node, or another node if it was removed)",
    )
    .option(
      '--node <node>',
      'for a claim with separate files on each node, the node whose backup is restored; for other claims, the same as --to',
    )
    .option('--replace', "move the claim's existing files to the trash")
    .option('--drop-attributes', "go on even if the node can't store the files' extended attributes or ACLs")
    .action(async (name: string, flags: VolumeRestoreFlags) =>
      (await loadRepository()).restoreVolume(name, flags, context),
    );
}

export function defineRecover(command: Command, context: ProgramContext): void {
  withMachineState(command)
    .option('--snapshot <file>', "recover from this snapshot instead of the server's current data")
    .option('--force', 'recover even if the cluster is still serving requests')
    .option('--foreground', 'run in the foreground instead of starting the systemd unit')
    .action(async (flags: RecoverFlags) => (await load()).recover(flags, context));
}

export function defineSnapshot(snapshot: Command, context: ProgramContext): void {
  withMachineState(snapshot.command('list'))
    .description('list the snapshots on this server')
    .action(async (flags: StateFlags) => (await load()).listSnapshots(flags, context));
  withMachineState(snapshot.command('save'))
    .description("take a snapshot of the store now, or of a stopped server's last state; it never expires")
    .action(async (flags: StateFlags) => (await load()).saveSnapshot(flags, context));
  withMachineState(snapshot.command('schedule'))
    .description('show or change the snapshot schedule of all servers')
    .option('--interval <duration>', 'time between snapshots, such as 1h; 0 turns them off')
    .option('--retention <count>', 'number of scheduled snapshots that each server keeps')
    .action(async (flags: ScheduleFlags) => (await load()).schedule(flags, context));
}
