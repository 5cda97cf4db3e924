/**
 * Moves, backs up or restores the database's volume while a fault is injected. A command that fails is retried, as its
 * error message advises.
 */
import { writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { assert } from '@flotilla/base';
import { timeoutMs, until } from '@flotilla/base/test/support/until';
import { namespace } from '../../e2e/machines/web-workload.ts';
import type { Daemon } from '../../support/hosts/commands.ts';
import { type Database, databaseClaim } from './database.ts';
import { type ChaosMachine, type Fleet, joinAll } from './fleet.ts';
import { beginOutage, boot } from './outages.ts';
import type { Outage, Participant, VolumeOperation } from './plan.ts';

type Participants = Readonly<Record<Participant, ChaosMachine>>;

export async function operateOnVolume(plan: VolumeOperation, fleet: Fleet, database: Database): Promise<void> {
  const claims = await listClaims(fleet.machine('a'));
  const source = fleet.machines.find(({ name }) => name === claims.get(databaseClaim));
  assert(source !== undefined, "the database's volume is on a machine of the fleet");
  const target = fleet.machines.filter((machine) => machine !== source)[plan.targetIndex];
  assert(target !== undefined, 'the plan chooses one of the other machines');
  const operator = fleet.serverBesides(source);
  const runUnderFault = (args: readonly string[], alreadyDone?: RegExp): Promise<void> =>
    runWithFault({ plan, fleet, participants: { source, target, operator } }, args, alreadyDone);

  if (plan.kind === 'move') {
    await runUnderFault(['volume', 'move', databaseClaim, `--namespace=${namespace}`, `--to=${target.name}`]);
    const node = (await listClaims(operator)).get(databaseClaim);
    if (node !== target.name) throw new Error(`the move to ${target.name} has left the volume on ${node}`);
    return;
  }

  await scheduleBackups(fleet, operator);
  if (plan.kind === 'backup') return await runUnderFault(['backup', 'now']);

  const keptCount = database.acknowledged().length;
  await repeatUntilDone(operator, ['backup', 'now']);
  await source.powerOff();
  await source.host.replaceDisk();
  database.rollBackTo(keptCount);
  await operator.run(['node', 'remove', source.name, '--force', '--yes']);
  // The replacement machine has the old name, and joins before the volumes are restored. This checks that its empty
  // disk is not mistaken for the lost volumes.
  await boot(source);
  await joinAll([source], operator);
  for (const [claim, node] of claims) {
    const restore = ['volume', 'restore', claim, `--namespace=${namespace}`];
    if (claim === databaseClaim) await runUnderFault([...restore, `--to=${target.name}`], /--replace/);
    else if (node === source.name) await repeatUntilDone(operator, restore);
  }
}

/** Returns the node that has each PersistentVolumeClaim's volume, keyed by the claim's name. */
async function listClaims(server: ChaosMachine): Promise<ReadonlyMap<string, string>> {
  const listed = await server.run(['volume', 'list', `--namespace=${namespace}`, '--output=json']);
  const claims = JSON.parse(listed) as readonly { readonly name: string; readonly node: string }[];
  return new Map(claims.map(({ name, node }) => [name, node]));
}

/**
 * Schedules the cluster's backups. The backup repository is a directory that all hosts share, like a network file
 * system.
 */
export async function scheduleBackups({ hosts }: Fleet, server: ChaosMachine): Promise<void> {
  const password = `${hosts.directory}/repository-password`;
  writeFileSync(password, 'chaos\n', { mode: 0o600 });
  const repository = [`--repository=${hosts.directory}/repository`, `--password-file=${password}`];
  await server.run(['backup', 'schedule', ...repository, '--interval=24h']);
}

interface Scene {
  readonly plan: VolumeOperation;
  readonly fleet: Fleet;
  readonly participants: Participants;
}

/**
 * Runs a `flotilla` command, injects the planned fault while it runs, and retries the command if it fails.
 * @param alreadyDone matches the error that a retry gives if the first run had already done its work before the fault
 *   ended it
 */
async function runWithFault(scene: Scene, args: readonly string[], alreadyDone?: RegExp): Promise<void> {
  const { plan, participants } = scene;
  const command = participants.operator.start(...args);
  await until(
    `the command has printed ${plan.lines} lines`,
    () => command.hasExited() || command.output().split('\n').length > plan.lines,
    { pauseMs: 5 },
  );
  await delay(plan.afterMs);
  if (command.hasExited() && (await command.exited) !== 0)
    throw new Error(`flotilla ${args.join(' ')} failed before any fault:\n${command.output()}`);
  await injectFault(scene, command);
  await until(`flotilla ${args.join(' ')} ends`, () => command.hasExited());
  if ((await command.exited) !== 0) await repeatUntilDone(participants.operator, args, alreadyDone);
}

async function injectFault({ plan, fleet, participants }: Scene, command: Daemon): Promise<void> {
  const { fault, seconds } = plan;
  if (fault === 'SIGINT' || fault === 'SIGKILL') return void (await command.stop(fault));
  const machine = participants[plan.victim].name;
  const outage: Outage =
    fault === 'partition'
      ? { kind: fault, side: [machine], seconds }
      : fault === 'kill'
        ? { kind: fault, machine, components: ['agent', 'supervisor'], seconds }
        : { kind: fault, machine, seconds };
  const heal = await beginOutage(outage, fleet);
  await delay(seconds * 1_000);
  await heal();
}

/**
 * Retries a `flotilla` command until it succeeds or the timeout expires. A command may be rejected while a machine is
 * still starting, or while a PersistentVolumeClaim is still locked by a command that was killed.
 */
async function repeatUntilDone(server: ChaosMachine, args: readonly string[], alreadyDone?: RegExp): Promise<void> {
  for (const startMs = performance.now(); ; await delay(3_000)) {
    try {
      return void (await server.run(args, alreadyDone));
    } catch (error) {
      if (performance.now() - startMs > timeoutMs) throw error;
    }
  }
}
