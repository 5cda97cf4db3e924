/** Carries out a round's plan. Afterwards every fault is healed, and all five machines have been told to run. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { seededRandomness } from '@flotilla/base';
import type { RunningCluster } from '@flotilla/cluster';
import { stateDirectory } from '../../e2e/machines/machines.ts';
import { until } from '../../e2e/support/until.ts';
import type { Daemon } from '../../hosts/commands.ts';
import type { Heal } from '../../hosts/network.ts';
import { type ChaosMachine, type Fleet, joinAll, tokenFor } from './fleet.ts';
import { type Component, type Disaster, type Interruption, type Outage, type Replacement, planOf } from './plan.ts';
import { type Workload, loadImage } from './workload.ts';

export async function inject(seed: number, fleet: Fleet, workload: Workload): Promise<void> {
  const plan = planOf(seed);
  if (plan.kind !== 'outages') return await ('join' in plan ? replace(plan, fleet) : startOver(plan, fleet, workload));
  const suffer = async (outage: Outage, index: number): Promise<void> => {
    await delay(index * 1_500);
    const heal = await begin(outage, fleet);
    await delay(outage.seconds * 1_000);
    await heal();
  };
  // An outage that fails must not leave the other one to run into the next round.
  const results = await Promise.allSettled([
    ...plan.outages.map(suffer),
    delay(1_000).then(() => workload.deletePods(seededRandomness(~seed))),
  ]);
  for (const result of results) if (result.status === 'rejected') throw result.reason;
}

async function begin(outage: Outage, fleet: Fleet): Promise<Heal> {
  switch (outage.kind) {
    case 'power':
      return await cutPower([fleet.machine(outage.machine)]);
    case 'blackout':
      return await cutPower(fleet.machines);
    case 'pause':
      return await fleet.machine(outage.machine).host.pause();
    case 'disk':
      return await fleet.machine(outage.machine).host.fillDisk();
    case 'partition':
    case 'one-way': {
      const from = outage.side.map((name) => fleet.machine(name).host);
      const to = fleet.machines.map(({ host }) => host).filter((host) => !from.includes(host));
      return await fleet.hosts.partition(from, to, { oneWay: outage.kind === 'one-way' });
    }
    case 'clock': {
      const { host } = fleet.machine(outage.machine);
      host.shiftClock(outage.shiftSeconds);
      return async () => {
        host.shiftClock(0);
        // Or a later power loss would bring the shift back.
        await host.sh('sync /etc/clock-shift');
      };
    }
    case 'kill':
      for (const component of outage.components) await kill(fleet.machine(outage.machine), component);
      return () => Promise.resolve();
  }
}

async function cutPower(machines: readonly ChaosMachine[]): Promise<Heal> {
  await Promise.all(machines.map((machine) => machine.powerOff()));
  return async () => void (await Promise.all(machines.map(boot)));
}

async function boot(machine: ChaosMachine): Promise<void> {
  await machine.powerOn();
  machine.resume();
}

/** A component that is not back from an earlier kill yet is spared. */
async function kill(machine: ChaosMachine, component: Component): Promise<void> {
  if (component === 'supervisor') await machine.stopSupervisor('SIGKILL');
  else {
    const running = readFileSync(machine.host.path(`${stateDirectory}/running.json`), 'utf8');
    const { pid } = (JSON.parse(running) as RunningCluster).processes.find((one) => one.component === component) ?? {};
    if (pid !== undefined) await machine.host.run(['sh', '-c', `kill -9 ${pid}`]);
  }
  await delay(1_000);
  machine.resume();
}

/** Each interrupted command is followed by what docs/machines.md advises, which must then succeed at the first try. */
async function replace(plan: Replacement, fleet: Fleet): Promise<void> {
  const machine = fleet.machine(plan.machine);
  const server = fleet.serverBesides(machine);
  if (plan.kind === 'leave') await interrupt(machine.start('leave', '--yes'), plan.removal, machine);
  else {
    await machine.powerOff();
    // A node that is still Ready would be drained, and nothing can confirm that on a machine that is off.
    const remove = ['node', 'remove', machine.name, '--force', '--yes'];
    const by = plan.removal.by === 'power' ? 'SIGKILL' : plan.removal.by;
    await interrupt(server.start(...remove), { ...plan.removal, by }, server);
    await server.run(remove, /there is no node/);
    await boot(machine);
  }
  if (machine.hasRecord) await machine.run(['leave', '--yes']);

  let token = await tokenFor(machine, server);
  if (!(await interrupt(machine.startSetUp('join', token), plan.join, machine))) return;
  // A server's token is bound to a file in /run, which a join removes when it is complete.
  const isSpent = plan.join.by === 'power' || (plan.undoesJoin && machine.hasJoined);
  if (plan.undoesJoin && machine.hasRecord) await machine.run(['leave', '--yes']);
  if (isSpent && machine.role === 'server') token = await tokenFor(machine, server);
  await machine.stopSupervisor();
  await machine.setUp('join', token);
}

/** @returns false if the command was done before */
async function interrupt(
  command: Daemon,
  { by, lines, afterMs }: Interruption,
  machine: ChaosMachine,
): Promise<boolean> {
  const hasJoined = (): boolean => /^This machine is /m.test(command.output());
  const isOver = (): boolean => command.hasExited() || hasJoined();
  await until(
    `the command has printed ${lines} lines`,
    () => isOver() || command.output().split('\n').length > lines,
    5,
  );
  await delay(afterMs);
  if (command.hasExited() && (await command.exited) !== 0)
    throw new Error(`a command failed on ${machine.name}:\n${command.output()}`);
  if (by === 'power') await cutPower([machine]).then((heal) => heal());
  else if (isOver()) return false;
  else await command.stop(by);
  return true;
}

/** The lost servers come back empty, apart from their volumes. The workers are left to return by themselves. */
async function startOver({ kind, machine: name }: Disaster, fleet: Fleet, workload: Workload): Promise<void> {
  const first = fleet.machine(name);
  const others = fleet.servers.filter((server) => server !== first);
  const [backup, passphrase] = [`${fleet.hosts.directory}/backup`, `${fleet.hosts.directory}/passphrase`];
  const passphraseFlag = `--passphrase-file=${passphrase}`;
  await delay(2_000);
  const keptUntilMs = performance.now();
  writeFileSync(passphrase, 'chaos\n', { mode: 0o600 });
  rmSync(backup, { force: true });
  // Either way `first` has all that was acknowledged until now.
  if (kind === 'restore') await first.run(['backup', backup, passphraseFlag]);
  else await first.run(['get', 'nodes']);
  await delay(2_000);

  const lost = kind === 'restore' ? fleet.servers : others;
  await Promise.all(lost.map((server) => server.powerOff()));
  const wipe = async (server: ChaosMachine): Promise<void> => {
    await server.powerOn();
    await server.run(['leave', '--force', '--yes']);
  };
  if (kind === 'restore') await Promise.all(lost.map(wipe));
  else await first.stopSupervisor();
  workload.writers.rollBackTo(keptUntilMs);
  await (kind === 'restore' ? first.setUp('restore', backup, passphraseFlag) : first.setUp('recover'));
  await loadImage(fleet, first);
  for (const server of others) await first.run(['node', 'remove', server.name, '--force', '--yes']);
  if (kind === 'recover') await Promise.all(lost.map(wipe));
  await joinAll(others, first);
}
