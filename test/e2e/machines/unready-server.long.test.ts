/** End-to-end tests of a cluster of three servers in which the store member of one server cannot serve requests. */
import { setTimeout } from 'node:timers/promises';
import { endpointSlices, namespaces } from '@flotilla/api';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { writeLargeObject } from './full-disk.ts';
import { adminClient, createToken, eventually, startMachine, stateDirectory } from './machines.ts';

void t.test(
  'a server that is not ready is removed from the endpoints of the default/kubernetes Service',
  { skip: fullSizeOnly.skip || hostsMissing() },
  async (t) => {
    const hosts = await openHosts(t);
    const [first, ...others] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c')]);
    const a = startMachine(first, 'init');
    await a.ready();
    const servers = [a];
    for (const host of others) {
      servers.push(startMachine(host, 'join', await createToken(a, 'server')));
      await servers.at(-1)?.ready();
    }
    const [sick, healthy] = await Promise.all([adminClient(hosts, a), adminClient(hosts, { host: others[0] })]);
    const untilEndpoints = (expected: readonly { readonly address: string }[]) =>
      eventually(`${expected.length} servers are the endpoints`, async () => {
        const { endpoints } = await healthy.resource(endpointSlices).get({ namespace: 'default', name: 'kubernetes' });
        return (
          endpoints.flatMap(({ addresses }) => addresses).join() ===
          expected
            .map(({ address }) => address)
            .toSorted()
            .join()
        );
      });
    const checkOutage = async (t: Test, heal: () => Promise<unknown>): Promise<void> => {
      await untilEndpoints(others);
      t.match(
        await first.sh('kubectl --kubeconfig "$1/kubeconfig" get --raw /readyz 2>&1 || :', stateDirectory),
        /etcd-member failed: this server's store member has been unavailable for/,
      );
      await t.resolves(sick.resource(namespaces).get({ name: 'default' }), 'it answers a read');
      await t.resolves(writeLargeObject(sick, `through-a-${Date.now()}`), 'it answers a write');
      await heal();
      await untilEndpoints([first, ...others]);
    };
    await untilEndpoints([first, ...others]);
    // Wait until the API server of `a` has discovered the other store members. It started with one member, and
    // refreshes the list every 10 s.
    await setTimeout(11_000);

    await t.test(
      'a server whose disk is completely full is removed from the endpoints of the kubernetes Service, but still answers requests',
      async (t) => {
        // Remove the disk space that the store member has reserved for itself. Truncating a log file to its own size
        // frees the blocks that were preallocated beyond its end.
        const dropReserve = `cd "$1/store/a"; kill -STOP "$2"; sleep 0.2; rm -r reserve
      perl -e 'truncate $_, -s for @ARGV' log/*; kill -CONT "$2"`;
        await first.sh(dropReserve, stateDirectory, String(a.processOf('store')?.pid));
        const free = await first.fillDisk();
        for (let i = 0; i < 4; i++)
          await eventually('a write succeeds', () => writeLargeObject(healthy, `large-${Date.now()}`).then(() => true));
        await checkOutage(t, free);
      },
    );

    await t.test(
      'a server whose store member is frozen is removed from the endpoints of the kubernetes Service, but still answers requests',
      async (t) => {
        const pid = String(a.processOf('store')?.pid);
        await first.sh('kill -STOP "$1"', pid);
        await checkOutage(t, () => first.sh('kill -CONT "$1"', pid));
      },
    );

    await t.test(
      'when all store members are frozen, the API server rejects requests immediately but stays in the endpoints of the kubernetes Service',
      async (t) => {
        const signalMembers = (signal: string) =>
          Promise.all(
            servers.map(({ host, processOf }) => host.sh('kill "$1" "$2"', signal, String(processOf('store')?.pid))),
          );
        await signalMembers('-STOP');
        const get = 'kubectl --kubeconfig "$1/kubeconfig" --request-timeout 5s get --raw "$2" 2>&1 || :';
        await eventually('a refuses requests', async () =>
          (await first.sh(get, stateDirectory, '/api/v1/namespaces/default')).includes('this API server is not ready'),
        );
        t.match(
          await first.sh(get, stateDirectory, '/apis/discovery.k8s.io/v1/endpointslices?resourceVersion=0'),
          first.address,
        );
        await signalMembers('-CONT');
        await untilEndpoints([first, ...others]);
      },
    );
  },
);
