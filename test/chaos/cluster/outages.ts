/**
 * Starts outages on the test hosts: power cuts, pauses, full disks, partitions, clock shifts, faults of NAT and killed
 * components. `beginOutage` returns a function that ends the outage.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { RunningCluster } from '@flotilla/cluster';
import { stateDirectory } from '../../e2e/machines/machines.ts';
import type { Heal } from '../../support/hosts/network.ts';
import { type ChaosMachine, type Fleet, behindNat } from './fleet.ts';
import type { Component, Outage } from './plan.ts';

export async function beginOutage(outage: Outage, fleet: Fleet): Promise<Heal> {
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
    case 'nat': {
      const { host } = fleet.machine(behindNat);
      const { address } = host;
      await host.changeAddress(outage.change === 'address' ? address.replace(/\d+$/, '99') : address);
      return () => host.changeAddress(address);
    }
    case 'clock': {
      const { host } = fleet.machine(outage.machine);
      host.shiftClock(outage.shiftSeconds);
      return async () => {
        host.shiftClock(0);
        // Sync the file that stores the host's clock shift, which is now 0. Otherwise a later power cut would bring the
        // clock shift back.
        await host.sh('sync /etc/clock-shift');
      };
    }
    case 'kill':
      for (const component of outage.components) await kill(fleet.machine(outage.machine), component);
      return () => Promise.resolve();
  }
}

export async function cutPower(machines: readonly ChaosMachine[]): Promise<Heal> {
  await Promise.all(machines.map((machine) => machine.powerOff()));
  return async () => void (await Promise.all(machines.map(boot)));
}

export async function boot(machine: ChaosMachine): Promise<void> {
  await machine.powerOn();
  machine.resume();
}

/**
 * Kills a component with SIGKILL, and then restarts the supervisor if it is not running. A component that has not yet
 * restarted after an earlier kill is skipped.
 */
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
