/** Conformance tests for the metrics on `/metrics` that describe a member's peers. */
import { until } from '@flotilla/base/test/support/until';
import type { Client } from '../support/client.ts';
import { addLearner, initialClusterFor, listMembers, remove } from '../support/members.ts';
import { conformance } from '../support/rules.ts';
import { toId } from '@flotilla/wire';

const knownName = 'etcd_network_known_peers';
const activeName = 'etcd_network_active_peers';
const lostName = 'etcd_network_disconnected_peers_total';

conformance('Metrics of peers', ({ rule }) => {
  rule(
    'etcd_network_known_peers is 1 for every member, including the local one, and 0 for a removed member',
    { since: '3.7' },
    async ({ t, client }) => {
      const self = await selfOf(client);
      const listed = async (): Promise<readonly string[]> =>
        (await listMembers(client)).map(({ id }) => `${self} ${id.toString(16)} 1`).sort();
      t.strictSame(await linesOf(client, knownName), await listed());
      const learner = await addLearner(client, 'http://127.0.0.1:1');
      t.ok((await listed()).includes(`${self} ${learner.toString(16)} 1`));
      t.strictSame(await linesOf(client, knownName), await listed());
      await remove(client, learner);
      t.strictSame(await linesOf(client, knownName), [...(await listed()), `${self} ${learner.toString(16)} 0`].sort());
    },
  );

  rule(
    'etcd_network_active_peers is 1 while a peer is connected, and each disconnection is counted',
    async ({ t, server, client }) => {
      const place = await server.place('peer');
      const learner = await addLearner(client, place.peerUrl);
      const pair = `${await selfOf(client)} ${learner.toString(16)}`;
      const valueOf = async (name: string): Promise<string | undefined> =>
        (await linesOf(client, name)).find((line) => line.startsWith(`${pair} `))?.slice(pair.length + 1);
      t.equal(await valueOf(activeName), undefined);
      const member = await server.join(place, initialClusterFor(place, await listMembers(client)));
      await until(() => valueOf(activeName), { equals: '1' });
      await member.stop();
      await until(() => valueOf(activeName), { equals: '0' });
      t.ok(Number(await valueOf(lostName)) > 0);
      await remove(client, learner);
    },
  );

  rule(
    'every member reports all other members as active peers once the cluster has a leader',
    { cluster: true },
    async ({ t, clients }) => {
      for (const client of clients) {
        const self = await selfOf(client);
        const others = (await listMembers(client)).map(({ id }) => id.toString(16)).filter((id) => id !== self);
        const expected = others.map((id) => `${self} ${id} 1`).sort();
        await until(async () => (await linesOf(client, activeName)).filter((line) => line.endsWith(' 1')).length, {
          equals: 2,
        });
        const lines = await linesOf(client, activeName);
        t.strictSame(
          lines.filter((line) => line.endsWith(' 1')),
          expected,
        );
      }
    },
  );
});

async function selfOf(client: Client): Promise<string> {
  const { header } = await client.cluster.MemberList({});
  return BigInt.asUintN(64, toId(header?.member_id)).toString(16);
}

/** Returns the samples of a metric that is labeled with a pair of members, each formatted as `local remote value`. */
async function linesOf({ target }: Client, name: string): Promise<readonly string[]> {
  const text = await (await fetch(`http://${target}/metrics`)).text();
  const lines = text.matchAll(new RegExp(`^${name}\\{(.*)\\} (\\d+)$`, 'gm'));
  return [...lines]
    .map(([, labels = '', value]) => {
      const [local, remote] = ['Local', 'Remote'].map((label) => new RegExp(`${label}="([^"]*)"`).exec(labels)?.[1]);
      return `${local} ${remote} ${value}`;
    })
    .sort();
}
