/**
 * Tests of the cluster that `flotilla init` and `flotilla join` create: its nodes, store members and credentials, and
 * the errors of commands that are run in the wrong place.
 */
import { nodes } from '@flotilla/api';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { machineTimings } from '@flotilla/machines';
import type { Test } from 'tap';
import { flotillaCommand } from '../../support/cluster.ts';
import {
  type Machine,
  type MachineCluster,
  eventually,
  printedJoinString,
  isReady,
  describeMembers,
  stateDirectory,
} from './machines.ts';

export async function testAssembly(t: Test, { hosts, servers, worker, api }: MachineCluster): Promise<void> {
  const [a] = servers;

  await t.test(
    'all nodes are Ready and all servers are voters of the store as soon as init and join report success',
    async (t) => {
      const { items } = await api.resource(nodes).list();
      t.same(
        items.filter(isReady).map(({ metadata }) => metadata.name),
        ['a', 'b', 'c', 'w'],
      );
      const labeled = items.filter(({ metadata }) => metadata.labels?.['node-role.kubernetes.io/control-plane'] === '');
      t.same(
        labeled.map(({ metadata }) => metadata.name),
        ['a', 'b', 'c'],
      );
      t.same(await describeMembers(a), ['a voter', 'b voter', 'c voter']);
      t.match(a.daemon.output(), /using the address 192\.0\.2\.11 of eth0, which has the default route/);
      t.match(servers.map(({ daemon }) => daemon.output()).join(), 'tolerates the failure of 1 server');
    },
  );

  await t.test("every server has an administrator's kubeconfig, and the worker has none", async (t) => {
    for (const { host } of servers) t.match(await host.sh('flotilla get nodes'), /\nw +Ready/);
    t.match(await worker.host.flotilla('get', 'nodes'), { code: 1, stderr: /a worker has no administrator's/ });
  });

  await t.test(
    "the first server's long leader election leases are replaced by short ones after other servers join",
    async (t) => {
      const script = `eval "$(flotilla endpoints)"
      store() { etcdctl --endpoints "https://$FLOTILLA_STORE_ENDPOINT" --cacert "$FLOTILLA_STORE_CACERT" \\
        --cert "$FLOTILLA_STORE_CERT" --key "$FLOTILLA_STORE_KEY" "$@"; }
      for key in $(store get --prefix --keys-only /flotilla/elections/kube-); do store lease timetolive "$(basename "$key")"; done`;
      const { electionTtlSeconds } = machineTimings;
      const readLogs = ({ host }: Machine): Promise<string> => host.sh(`cat ${stateDirectory}/logs/*.log`);
      const lostLease = /restarting the campaign|no keep-alive response within the TTL|the lease expired/;
      await eventually(`all six candidates have leases of ${electionTtlSeconds} s`, async () => {
        const granted = ((await a.host.sh(script)).match(/(?<=granted with TTL\()\d+/g) ?? []).map(Number);
        if (granted.length !== 6) return false;
        if (granted.every((seconds) => seconds === electionTtlSeconds)) return true;
        // A candidate that has lost its lease on a slow machine requests a TTL of up to 60 s for the next five minutes.
        // That is still distinguishable from the long lease of a single server, whose TTL is 90 s.
        const logs = await Promise.all(servers.map(readLogs));
        return granted.every((seconds) => seconds <= 60) && logs.some((log) => lostLease.test(log));
      });
      t.match(await readLogs(a), 'a second replica needs a short lease');
    },
  );

  await t.test(
    '`flotilla endpoints` prints a working API endpoint and credentials on a server, and fails on a worker',
    async (t) => {
      const script = `eval "$(flotilla endpoints)"
      curl -sS --cacert "$FLOTILLA_API_CACERT" --cert "$FLOTILLA_API_CERT" --key "$FLOTILLA_API_KEY" \\
        --connect-to "::$FLOTILLA_API_ENDPOINT" "https://$FLOTILLA_API_SERVER_NAME/api/v1/nodes"`;
      t.match(await servers[1].host.sh(script), '"NodeList"');
      t.match(await worker.host.flotilla('endpoints'), { code: 1, stderr: /run this on a server/ });
    },
  );

  await t.test(
    'a flotilla command that is run without sudo, or on the wrong machine, fails with an error that says what to do',
    async (t) => {
      const asUser = ['env', '--chdir=/', 'setpriv', '--reuid=65533', '--regid=65533', '--clear-groups'];
      for (const args of [['status'], ['image', 'load', 'web.tar']]) {
        const result = await a.host.run([...asUser, process.execPath, flotillaCommand, ...args]);
        t.match(result, { code: 1, stderr: /this machine was set up with .* run the command with sudo/ });
      }
      t.match((await a.host.flotilla('down')).stderr, /`flotilla leave` removes the machine/);
      const { stderr } = await a.host.flotilla('join', await printedJoinString(a), '--foreground');
      t.match(stderr, /is already server a of a cluster: run the command on the new machine/);
    },
  );

  await t.test(
    'flotilla status and the API server both report the port when a firewall blocks a kubelet',
    fullSizeOnly,
    async (t) => {
      const unblock = await hosts.blockPort(worker.host, 'tcp', 10_250);
      t.teardown(unblock);
      await eventually('status names the port', async () =>
        /^! the kubelet of w .*\n.* open TCP port 10250 of 192\.0\.2\.14/m.test(
          (await a.host.flotilla('status')).stdout,
        ),
      );
      const proxy = ['--kubeconfig', `${stateDirectory}/kubeconfig`, 'get', '--raw', '/api/v1/nodes/w/proxy/healthz'];
      t.match((await a.host.run(['kubectl', ...proxy])).stderr, 'dial tcp 192.0.2.14:10250: i/o timeout');
    },
  );

  await t.test("flotilla init and leave reject a state directory that is a copy of a server's state", async (t) => {
    await a.host.sh(
      'mkdir -m 700 /var/lib/copy; cd "$1"; cp -a format machine.json origin pki /var/lib/copy',
      stateDirectory,
    );
    for (const command of ['init', 'leave']) {
      const output = await a.host.run(['flotilla', command, '--state-dir', '/var/lib/copy']);
      t.match(output, { code: 1, stderr: /is a copy of a machine's state/ });
    }
    await a.host.sh('rm -r /var/lib/copy');
  });

  await t.test('no settings file or credentials file contains the path of the state directory', async (t) => {
    const search = 'cd "$1"; grep -rlF "$1" machine.json api-servers.json kubeconfig* pki || true';
    for (const { host } of [a, worker]) t.equal(await host.sh(search, stateDirectory), '');
  });
}
