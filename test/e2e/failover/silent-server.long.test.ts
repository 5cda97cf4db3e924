/**
 * Tests that a dead server's terms end before its leases do. The leases last an hour here, so the test needs no time
 * limit. `bench/dead-server.ts` measures the time.
 */
import t from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { findLeadingServer, leadStore } from '../machines/failover.ts';
import { adminClient, eventually, stateDirectory } from '../machines/machines.ts';
import { bindNewPod, electionNamed, leaderWatchLog, startServers, untilAllCampaign } from './silent-server.ts';

void t.test(
  'when the leading server loses power, a new pod is bound long before its leases expire, and other leaders keep theirs',
  { skip: hostsMissing() },
  async (t) => {
    const hosts = await openHosts(t);
    const servers = await startServers(hosts, 'electionTtlSeconds: 3600');
    const first = await adminClient(hosts, servers[0]);
    await untilAllCampaign(servers);
    const victim = await findLeadingServer({ api: first, servers });
    const { name } = victim.host;
    const survivors = servers.filter((server) => server !== victim);
    const [survivor = victim] = survivors;
    const api = await adminClient(hosts, survivor);
    await victim.host.sh(
      `. ${stateDirectory}/etcdctl.env; lease=$(etcdctl lease grant 3600 | cut -d ' ' -f 2)
      etcdctl put --lease "$lease" "/flotilla/elections/my-scheduler/$lease" "$1"`,
      `scheduler-${name}`,
    );
    await eventually('the victim leads the store', () => leadStore(victim).then(() => true));
    await eventually('the standbys watch the leader', async () =>
      survivors.every((server) => leaderWatchLog(server).includes('watching')),
    );

    await victim.host.powerOff();
    await bindNewPod(api, 'web');
    for (const election of ['kube-scheduler', 'kube-controller-manager'])
      t.notMatch(
        (await electionNamed(survivor, election))?.holder,
        new RegExp(`-${name}$`),
        `${election} has a new leader`,
      );
    t.equal((await electionNamed(survivor, 'my-scheduler'))?.holder, `scheduler-${name}`);
  },
);
