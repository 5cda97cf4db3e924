/** Tests cluster discovery, in which the members of a new cluster find each other without `--initial-cluster`. */
import { type Store, type Resolver, membersOfDomain } from '@flotilla/store-server';
import { startStore } from '@flotilla/store-server/embedded';
import t from 'tap';
import { type MemberPlan, connect, planCluster, startMember } from '../support/cluster.ts';

const key = Buffer.from('k');

t.test(
  'new members discover each other through an etcd discovery service, and restart without that service',
  async (t) => {
    const service = await startStore();
    t.teardown(service.close);
    const [endpoint = ''] = service.endpoints;
    const registry = connect(endpoint);
    await registry.kv.Put({ key: Buffer.from('/_etcd/registry/T/_config/size'), value: Buffer.from('2') });
    registry.close();

    const plan = await planCluster(3);
    t.teardown(plan.clean);
    const discovering = plan.members.map((member) => withFlags(member, { endpoint, token: 'T' }));
    const [first, second, third] = discovering as [MemberPlan, MemberPlan, MemberPlan];
    const servers = await Promise.all([first, second].map((member) => startMember(member)));
    await Promise.all(servers.map(({ ready }) => ready));
    t.strictSame(await membersSeenBy(first), ['m1', 'm2']);
    await t.rejects(startMember(third), { code: 'DISCOVERY_FAILED', message: /already has its 2 members/ });
    const unknown = startMember(withFlags(third, { endpoint, token: 'U' }));
    await t.rejects(unknown, { code: 'DISCOVERY_FAILED', message: /the cluster size is not registered/ });

    const before = connect(`127.0.0.1:${first.clientPort}`);
    await before.kv.Put({ key, value: key });
    before.close();
    await Promise.all([...servers.map((store) => store.close()), service.close()]);
    const again: readonly Store[] = await Promise.all([first, second].map((member) => startMember(member)));
    t.teardown(() => Promise.all(again.map((store) => store.close())));
    await Promise.all(again.map(({ ready }) => ready));
    const after = connect(`127.0.0.1:${second.clientPort}`);
    t.teardown(after.close);
    t.equal((await after.kv.Range({ key })).kvs.length, 1, 'a member with a data directory asks nobody');
  },
);

function withFlags(member: MemberPlan, { endpoint, token }: { endpoint: string; token: string }): MemberPlan {
  const { 'initial-cluster': _, ...options } = member.options;
  return { ...member, options: { ...options, 'discovery-endpoints': [endpoint], 'discovery-token': token } };
}

async function membersSeenBy({ clientPort }: MemberPlan): Promise<readonly string[]> {
  const client = connect(`127.0.0.1:${clientPort}`);
  const { members } = await client.cluster.MemberList({});
  client.close();
  return members.map(({ name }) => name ?? '').sort();
}

t.test(
  'membersOfDomain builds the initial cluster from SRV records, and recognizes this member by its address',
  async (t) => {
    const names: Readonly<Record<string, readonly string[]>> = {
      '_etcd-server._tcp.example.com': ['a.example.com.', 'b.example.com'],
      '_etcd-server-ssl-blue._tcp.example.com': ['b.example.com'],
    };
    const resolver: Resolver = {
      srv: (name) =>
        names[name]
          ? Promise.resolve(names[name].map((target) => ({ name: target, port: 2380, priority: 0, weight: 0 })))
          : Promise.reject(new Error(`no ${name}`)),
      address: (host) => Promise.resolve(host === 'b.example.com' ? '10.0.0.2' : '10.0.0.1'),
    };
    const find = (serviceName: string | undefined, url: string): Promise<string> =>
      membersOfDomain(
        { kind: 'domain', domain: 'example.com', serviceName },
        { name: 'm2', peerUrls: [url] },
        resolver,
      );
    t.equal(
      await find(undefined, 'http://b.example.com:2380'),
      '0=http://a.example.com:2380,m2=http://b.example.com:2380',
    );
    t.equal(await find('blue', 'https://b.example.com:2380'), 'm2=https://b.example.com:2380');
    await t.rejects(find('red', 'http://b.example.com:2380'), { code: 'DISCOVERY_FAILED' });
  },
);
