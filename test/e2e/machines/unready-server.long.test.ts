/** Three servers, of which one has a member that can't serve. */
import { endpointSlices, namespaces } from '@flotilla/api';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { writeLargeObject } from './full-disk.ts';
import { adminClient, createToken, eventually, startMachine, stateDirectory } from './machines.ts';

void t.test(
  'a server that is not ready leaves the endpoints of default/kubernetes',
  { skip: fullSizeOnly.skip || hostsMissing() },
  async (t) => {
    const hosts = await openHosts(t);
    const [first, ...others] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c')]);
    const a = startMachine(first, 'init');
    await a.ready();
    for (const host of others) await startMachine(host, 'join', await createToken(a, 'server')).ready();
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
        /etcd-member failed: this server's member has not served for/,
      );
      await t.resolves(sick.resource(namespaces).get({ name: 'default' }), 'it answers a read');
      await t.resolves(writeLargeObject(sick, `through-a-${Date.now()}`), 'it answers a write');
      await heal();
      await untilEndpoints([first, ...others]);
    };
    await untilEndpoints([first, ...others]);

    await t.test('when its disk is full, and its reserve is used up', async (t) => {
      // Truncating a file to its own size frees the blocks beyond its end.
      const dropReserve = `cd "$1/brain/a"; kill -STOP "$2"; sleep 0.2; rm -r reserve
      perl -e 'truncate $_, -s for @ARGV' log/*; kill -CONT "$2"`;
      await first.sh(dropReserve, stateDirectory, String(a.processOf('brain')?.pid));
      const free = await first.fillDisk();
      for (let i = 0; i < 4; i++)
        await eventually('a write succeeds', () => writeLargeObject(healthy, `large-${Date.now()}`).then(() => true));
      await checkOutage(t, free);
    });

    await t.test('when its member hangs', async (t) => {
      const pid = String(a.processOf('brain')?.pid);
      await first.sh('kill -STOP "$1"', pid);
      await checkOutage(t, () => first.sh('kill -CONT "$1"', pid));
    });
  },
);
