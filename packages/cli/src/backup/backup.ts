/** Implements `flotilla backup FILE`, `restore FILE`, `recover` and `snapshot`. */
import { resolve } from 'node:path';
import { adminKubeconfig } from '@flotilla/cluster';
import * as maintenance from '@flotilla/machines/maintenance';
import { sizeText, textTable } from '@flotilla/base';
import { readPassphrase } from '../terminal/passphrase.ts';
import { timeText } from '../terminal/units.ts';
import {
  type ServiceFlags,
  type SetUpFlags,
  type StateFlags,
  machineContext,
  machineFlags,
  nextSteps,
  withService,
} from '../machine/machine.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { withClient } from '../cluster-choice/with-client.ts';

export interface PassphraseFlags {
  readonly passphraseFile?: string;
}

export interface RecoverFlags extends ServiceFlags {
  readonly snapshot?: string;
  readonly force?: boolean;
}

export interface ScheduleFlags extends StateFlags {
  readonly interval?: string;
  readonly retention?: string;
}

export async function backup(
  named: string | undefined,
  flags: StateFlags & PassphraseFlags,
  program: ProgramContext,
): Promise<void> {
  const context = machineContext(flags, program);
  const file = resolve(named ?? `flotilla-${timeText(context.clock.wallMs()).replaceAll(':', '-')}.tar.age`);
  await maintenance.takeBackup(file, () => readPassphrase({ file: flags.passphraseFile, isNew: true }), context);
  program.screen.write(
    `The backup is ${file}. Keep it on another machine. It does not contain volume data or images: use \`flotilla backup schedule\` to back those up.\n`,
  );
}

export function restore(file: string, flags: SetUpFlags & PassphraseFlags, program: ProgramContext): Promise<void> {
  const passphrase = () => readPassphrase({ file: flags.passphraseFile, isNew: false });
  return withService(flags, program, async (options) => {
    const restored = await maintenance.restoreCluster({ ...machineFlags(flags), file, passphrase }, options);
    const lost = restored.backup ? describeRestore(restored.backup.takenAt) : [];
    return [...lost, ...nextSteps(restored, options)];
  });
}

export function recover(flags: RecoverFlags, program: ProgramContext): Promise<void> {
  return withService(flags, program, async (options) => {
    const recovered = await maintenance.recoverCluster(
      { snapshot: flags.snapshot, force: flags.force ?? false },
      options,
    );
    return describeRecovery(recovered, flags);
  });
}

export function describeRestore(takenAt: string): readonly string[] {
  const images = 'A backup has no images: run `flotilla image load` again for those that `flotilla image ls` lists.';
  return [...describeLostChanges(`after ${takenAt}`), images];
}

export function describeRecovery(
  { revision, keptIn }: Awaited<ReturnType<typeof maintenance.recoverCluster>>,
  flags: Pick<RecoverFlags, 'snapshot'>,
): readonly string[] {
  const which = flags.snapshot === undefined ? 'that this server had not received' : 'after the snapshot';
  return [
    ...describeLostChanges(`${which} (after revision ${revision})`),
    'The files of claims that were created since then stay on their disks: `flotilla volume list -A` shows them.',
    '',
    `The cluster is recovered, with this server alone.${keptIn === undefined ? '' : ` Its old data is in ${keptIn}.`}`,
  ];
}

export function describeLostChanges(which: string, { areOldNodesRemoved = false } = {}): readonly string[] {
  return [
    '',
    `All changes ${which} are lost, revocations included:`,
    '  - nodes that were removed, tokens that were revoked and permissions that were withdrawn since then are valid again;',
    '  - nodes that joined or changed their key since then are refused until they join again.',
    ...(areOldNodesRemoved
      ? [
          'The old machines are refused. To use one again, run `flotilla leave --force` on it, and then join it like a new machine.',
        ]
      : [
          "Workers keep their pods. They reconnect automatically if they know this server's address; otherwise, run `flotilla join` on them.",
          'The other servers are refused: run `flotilla node remove NAME` here, and `flotilla leave --force` on them before they join again.',
        ]),
  ];
}

export function listSnapshots(flags: StateFlags, program: ProgramContext): void {
  const { state } = machineContext(flags, program);
  maintenance.requireMember(state);
  const rows = maintenance
    .listSnapshots(state.snapshots)
    .map(({ file, takenMs, sizeBytes }) => [timeText(takenMs), sizeText(sizeBytes), file]);
  program.screen.write(`${rows.length === 0 ? 'No snapshots yet' : textTable([['TAKEN', 'SIZE', 'FILE'], ...rows])}\n`);
}

export async function saveSnapshot(flags: StateFlags, program: ProgramContext): Promise<void> {
  program.screen.write(`${await maintenance.takeSnapshot(machineContext(flags, program))}\n`);
}

export async function schedule(flags: ScheduleFlags, program: ProgramContext): Promise<void> {
  const { state, signal } = machineContext(flags, program);
  maintenance.requireMember(state);
  const { interval, retention } = await withClient(adminKubeconfig(state), (api) =>
    maintenance.changeSchedule(api, flags, signal),
  );
  program.screen.write(
    interval === '0'
      ? 'Scheduled snapshots are off.\n'
      : `Each server takes a snapshot every ${interval}, and keeps ${retention}.\n`,
  );
}
