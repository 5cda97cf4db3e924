/**
 * Tests of killed processes, of restarts, and of removing machines from the cluster. They dismantle the cluster, so
 * they must run last.
 */
import { existsSync } from 'node:fs';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { nodes } from '@flotilla/api';
import type { Test } from 'tap';
import {
  type Machine,
  type MachineCluster,
  eventually,
  isReady,
  describeMembers,
  nodeNames,
  sleeperPid,
  startSleeper,
  stateDirectory,
  tracesOn,
} from './machines.ts';

export async function testOperations(t: Test, { servers, worker, api }: MachineCluster): Promise<void> {
  const [a, b, c] = servers;
  await Promise.all([b, c, worker].map((machine) => startSleeper(api, machine)));

  await t.test(
    'the supervisor restarts killed components, and restarting Flotilla does not restart any pod',
    async (t) => {
      const before = [b, worker].map(sleeperPid);
      await Promise.all([killAndAwait(b, 'control-plane'), killAndAwait(b, 'store'), killAndAwait(worker, 'agent')]);
      t.equal(await worker.daemon.stop(), 0);
      worker.start();
      await worker.ready();
      t.match(worker.daemon.output(), 'resuming worker w');
      t.equal(
        await a.host.sh('kubectl --kubeconfig "$1" exec sleeper-w -- echo alive', `${stateDirectory}/kubeconfig`),
        'alive',
      );
      t.same([b, worker].map(sleeperPid), before);
    },
  );

  await t.test(
    'flotilla leave on a worker evicts its pods and removes every trace of Flotilla from the machine',
    async (t) => {
      await eventually('w is Ready', async () => isReady(await api.resource(nodes).get({ name: 'w' })));
      t.match(await worker.host.flotilla('leave'), { code: 1, stderr: /default\/sleeper-w[^]*confirm with --yes/ });
      const left = await worker.host.flotilla('leave', '--yes');
      t.match(left, { code: 0, stdout: /draining node w[^]*has left its cluster/ });
      t.equal(await worker.daemon.exited, 0);
      t.equal(await tracesOn(worker.host), '');
      t.notOk((await nodeNames(api)).includes('w'));
    },
  );

  await t.test(
    'while one of three servers is dead, a healthy server cannot leave, but the dead server can be removed',
    fullSizeOnly,
    async (t) => {
      await c.host.powerOff();
      await eventually('the other two serve', async () => (await describeMembers(a)).length === 3);
      t.match(await b.host.flotilla('leave'), { code: 1, stderr: /would depend on c, which does not answer/ });
      t.match(await a.host.flotilla('node', 'remove', 'a'), { code: 1, stderr: /a is this machine/ });
      t.match(await a.host.flotilla('node', 'remove', 'x'), { code: 1, stderr: /there is no node x/ });
      const removed = await a.host.flotilla('node', 'remove', 'c', '--yes');
      t.match(removed, { code: 0, stdout: /2 voters, and tolerates no failure/ });
      t.same(await describeMembers(a), ['a voter', 'b voter']);
      t.notMatch(await a.host.sh('flotilla get pods'), 'sleeper-c');
    },
  );

  await t.test(
    'flotilla leave removes a server from the store, and requires --force on the last server',
    fullSizeOnly,
    async (t) => {
      t.match(await b.host.flotilla('leave', '--yes'), { code: 0 });
      t.equal(await tracesOn(b.host), '');
      t.same(await describeMembers(a), ['a voter']);
      t.match(await a.host.flotilla('leave'), { code: 1, stderr: /a is the last server/ });
      t.match(await a.host.flotilla('leave', '--force'), { code: 1, stderr: /only copy[^]*confirm with --yes/ });
      t.match(await a.host.flotilla('leave', '--force', '--yes'), { code: 0, stdout: /kept a last snapshot/ });
      t.notOk(existsSync(a.host.path(`${stateDirectory}/pki`)));
    },
  );
}

async function killAndAwait(machine: Machine, component: string): Promise<void> {
  const { pid } = machine.processOf(component) ?? {};
  await machine.host.sh('kill -9 "$1"', String(pid));
  await eventually(`${component} is back on ${machine.host.name}`, () => {
    const now = machine.processOf(component);
    return Promise.resolve(now?.state === 'ready' && now.pid !== pid);
  });
}
