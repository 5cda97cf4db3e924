/** Interrupts a restore after each of its disk operations, and checks what a member and a second restore then find. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { errorCodeOf, seededRandomness, silentLogger as logger } from '@flotilla/base';
import { storeSettings, openDataDirectory, restoreFromContent, saveKeys } from '@flotilla/store-server';
import {
  Chance,
  Drive,
  Marks,
  Process,
  Scheduler,
  Volume,
  createDatabaseOpener,
  createSimulatedFiles,
  createStateDirectory,
} from '@flotilla/simulator';
import { openState } from '@flotilla/mvcc';
import t from 'tap';

const settings = storeSettings({ 'data-dir': '/data' });
const identity = { clusterId: settings.membership.clusterId, memberId: settings.membership.self.id };
const whole = 'revision 4, log at 3';

async function createSnapshot(): Promise<Uint8Array> {
  const scratch = mkdtempSync(join(tmpdir(), 'flotilla-restore-'));
  try {
    const keys = ['a', 'b', 'c'].map((name) => ({ key: Buffer.from(name), value: Buffer.from(name) }));
    await saveKeys(Readable.from([keys]), { file: join(scratch, 'file'), directory: join(scratch, 'state') });
    return readFileSync(join(scratch, 'file'));
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

function createMachine(seed: number, snapshot: Uint8Array) {
  const [scheduler, volume, marks, randomness] = [new Scheduler(), new Volume(), new Marks(), seededRandomness(seed)];
  const chance = new Chance(randomness);
  const drive = new Drive({ scheduler, chance, speed: { writeMs: 1, syncMs: 5 } });
  const createEnvironment = (process: Process) => {
    const disk = { process, volume, drive, marks, chance };
    return {
      clock: process.clock,
      randomness,
      logger,
      files: createSimulatedFiles({ ...disk, onUse: () => undefined }),
      openDatabase: createDatabaseOpener(disk),
      openStateDirectory: (path: string) => createStateDirectory(disk, path),
      onFailure: (error: unknown) => void t.error(error),
    };
  };
  /** Runs a process for at most `steps` events. Returns its result, its error's code, or "killed". */
  const run = async (steps: number, work: (environment: ReturnType<typeof createEnvironment>) => Promise<string>) => {
    const process = new Process({ name: 'm1', scheduler, pace: 1, iterationMs: 0 });
    const last = scheduler.happened + steps;
    let outcome = 'killed';
    work(createEnvironment(process)).then(
      (result) => (outcome = result),
      (error: unknown) => (outcome = errorCodeOf(error) ?? String(error)),
    );
    await scheduler.run({ limitMs: Infinity, done: () => outcome !== 'killed' || scheduler.happened >= last });
    process.kill();
    return outcome;
  };
  return {
    isUntouched: () => volume.files.size + volume.databases.size === 0,
    losePower: () => volume.losePower(chance, marks),
    restore: (steps = Infinity) =>
      run(steps, (environment) =>
        restoreFromContent(settings, environment, { content: Readable.from([snapshot]) }).then(() => 'restored'),
      ),
    open: () =>
      run(Infinity, async (environment) => {
        const { state, recovered } = await openDataDirectory({
          ...environment,
          directory: settings.dataDir,
          identity,
          openState: ({ directory }) =>
            openState({ ...environment, ...identity, directory, openDirectory: environment.openStateDirectory }),
        });
        return `revision ${state.store.revision}, log at ${recovered.base.index}`;
      }),
  };
}

for (const fault of ['kill', 'power loss']) {
  t.test(
    `after a ${fault} at any point of a restore, a member finds all data or refuses, and the restore can be repeated`,
    async (t) => {
      const snapshot = await createSnapshot();
      const stories = new Set<string>();
      for (let steps = 0, outcome = 'killed'; outcome === 'killed'; steps++) {
        const machine = createMachine(steps, snapshot);
        outcome = await machine.restore(steps);
        if (fault === 'power loss') machine.losePower();
        if (machine.isUntouched()) continue;
        stories.add([outcome, await machine.open(), await machine.restore(), await machine.open()].join('; '));
      }
      t.strictSame(
        [...stories],
        [
          `killed; RESTORE_UNFINISHED; restored; ${whole}`,
          `killed; ${whole}; DATA_DIRECTORY; ${whole}`,
          `restored; ${whole}; DATA_DIRECTORY; ${whole}`,
        ],
      );
    },
  );
}
