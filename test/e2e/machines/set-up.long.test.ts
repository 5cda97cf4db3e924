/** End-to-end tests of `flotilla init` and `flotilla join` in failing or unusual setups. */
import { existsSync, readFileSync } from 'node:fs';
import { secrets } from '@flotilla/api';
import { fullSizeOnly, sampled, type SkipOption } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { sourceFile } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import { type Hosts, hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { busyboxImage } from '../../support/hosts/containers.ts';
import { missingTools } from '../../support/tools.ts';
import {
  type Machine,
  adminClient,
  createToken,
  eventually,
  describeMembers,
  nodeNames,
  printedJoinString,
  sleeperPid,
  startMachine,
  startSleeper,
  stateDirectory,
  tracesOn,
} from './machines.ts';

const skip = hostsMissing();

function scenario(title: string, options: SkipOption, run: (t: Test, hosts: Hosts) => Promise<void>): void {
  void t.test(title, { skip: options.skip || skip }, async (t) => run(t, await openHosts(t)));
}

async function hasAddress(at: Host, { name, address }: Host): Promise<boolean> {
  return new RegExp(`^${name} +Ready .* ${address} `, 'm').test(await at.sh('flotilla get nodes -o wide'));
}

async function started(host: Host, ...args: readonly string[]): Promise<Machine> {
  const machine = startMachine(host, ...args);
  await machine.ready();
  return machine;
}

void t.test(
  'the preflight checks of init and join report every problem, and leave the machine unchanged',
  { skip },
  async (t) => {
    const host = await (await openHosts(t)).add('a');
    const refusal = async (...args: readonly string[]): Promise<string> => {
      const { code, stderr } = await host.flotilla(...args);
      return code === 1 ? stderr : `exit code ${code}`;
    };
    t.match(await refusal('init'), /systemd does not run this machine: add --foreground/);
    t.match(
      await refusal('init', '--foreground', '--address', '10.9.9.9'),
      /give --address one of 192\.0\.2\.11 \(eth0\)/,
    );
    const unreachable = `flotilla-worker:abcdef.0123456789abcdef@192.0.2.1:6443/sha256:${'0'.repeat(64)}`;
    t.match(
      await refusal('join', unreachable, '--foreground'),
      /192\.0\.2\.1:6443: .*ECONNREFUSED.*check that Flotilla runs there/,
    );

    await host.sh('ip address add 10.100.0.5/24 dev eth0');
    const init = await refusal('init', '--foreground', '--datastore-endpoint', 'nonsense');
    t.match(init, /the Service range 10\.96\.0\.0\/12 overlaps this machine's network 10\.100\.0\.0\/24 on eth0/);
    t.match(init, /--datastore-endpoint nonsense can't be used/);

    await host.sh('busybox httpd -p 6443; mkdir -p /var/lib/mine/logs; touch /var/lib/mine/logs/app.log');
    const flags = ['--runtime=containerd', '--node-name=A_1', '--state-dir=/var/lib/mine'];
    const local = await refusal('init', '--foreground', ...flags);
    for (const cause of [
      /\/var\/lib\/mine\/logs is not Flotilla's/,
      /"A_1" can't be a node's name/,
      /TCP port 6443, for the API server, is in use/,
      /containerd does not answer/,
    ]) {
      t.match(local, cause);
    }
    t.equal(await tracesOn(host), '');

    await host.sh('mkdir "$1"; echo 999 >"$1/format"', stateDirectory);
    t.match(await refusal('init', '--foreground'), /was written by a newer Flotilla \(format 999/);
  },
);

scenario(
  'a flotilla join that fails or is interrupted is rolled back, and a join that is killed resumes when it is run again',
  { skip },
  async (t, hosts) => {
    const [first, host] = await Promise.all([hosts.add('a'), hosts.add('b')]);
    const a = await started(first, 'init');
    const [api, token] = await Promise.all([adminClient(hosts, a), createToken(a, 'server')]);
    const checkUndone = async (t: Test, { daemon }: Machine, cause: RegExp): Promise<void> => {
      t.equal(await daemon.exited, 1);
      t.match(daemon.output(), cause);
      t.same(
        [await describeMembers(a), await nodeNames(api), await tracesOn(host)],
        [['a voter'], ['a'], ''],
        daemon.output(),
      );
    };
    await checkUndone(t, startMachine(host, 'join', token, '--node-name', 'a'), /the node name "a" is taken/);
    await t.test('flotilla join names the port that a firewall blocks, and rolls back', fullSizeOnly, async (t) => {
      for (const [protocol, port] of [
        ['tcp', 2380],
        ['udp', 10_244],
      ] as const) {
        const unblock = await hosts.blockPort(host, protocol, port);
        await checkUndone(t, startMachine(host, 'join', token), new RegExp(`${protocol} port ${port}`, 'i'));
        await unblock();
      }
    });
    const steps = sampled([/fetched the cluster's keys/, /as a learner/, /member is ready/, /the agent is ready/], 4);
    for (const step of steps) {
      const b = startMachine(host, 'join', token);
      await b.daemon.printed(step);
      await b.daemon.stop('SIGINT');
      await checkUndone(t, b, /join was interrupted\nAll changes were undone/);
    }
    for (const step of steps) {
      const b = startMachine(host, 'join', token);
      await b.daemon.printed(step);
      await b.daemon.stop('SIGKILL');
    }
    const b = await started(host, 'join', token);
    t.match(b.daemon.output(), /1 voter and 1 learner, and tolerates no failure/);
    t.same(await describeMembers(a), ['a voter', 'b learner']);

    t.match(await first.flotilla('leave', '--yes'), { code: 0 }, 'the only voter hands over to the learner');
    t.same(await describeMembers(b), ['b voter']);
  },
);

scenario(
  'servers recover after their IP addresses change, and a worker reconnects by running flotilla join again',
  fullSizeOnly,
  async (t, hosts) => {
    const [first, second, third, last] = await Promise.all([
      hosts.add('a'),
      hosts.add('b'),
      hosts.add('c'),
      hosts.add('w'),
    ]);
    const a = await started(first, 'init', '--address', first.address);
    let worker = await started(last, 'join', await printedJoinString(a));
    await startSleeper(await adminClient(hosts, a), worker);
    const pod = sleeperPid(worker);

    await first.changeAddress('192.0.2.50');
    await eventually('the only server is back', () => hasAddress(first, first));
    await worker.daemon.stop();
    worker = await started(last, 'join', await createToken(a, 'worker'));
    await eventually('the worker is back', () => hasAddress(first, last));
    t.equal(sleeperPid(worker), pod);
    await worker.daemon.stop();

    const b = await started(second, 'join', await createToken(a, 'server'));
    await started(third, 'join', await createToken(a, 'server'));
    await third.powerOff();
    await second.changeAddress('192.0.2.51');
    await eventually('a server is back although the quorum needs it', () => hasAddress(first, second));
    await eventually('the store has its new URL', async () =>
      (await second.sh(`. ${stateDirectory}/etcdctl.env; etcdctl member list`)).includes('https://192.0.2.51:2380'),
    );
    t.same(await describeMembers(b), ['a voter', 'b voter', 'c voter']);
  },
);

scenario(
  'in a cluster of five servers all five are voters, and the store tolerates the loss of two',
  fullSizeOnly,
  async (t, hosts) => {
    const a = await started(await hosts.add('a'), 'init');
    const join = async (name: string) => started(await hosts.add(name), 'join', await createToken(a, 'server'));
    const [b] = await Promise.all([join('b'), join('c'), join('d')]);
    t.equal(
      (await describeMembers(a)).filter((member) => member.endsWith('learner')).length,
      1,
      'four are three voters',
    );
    const e = await join('e');
    t.match(e.daemon.output(), '5 voters, and tolerates the failure of 2 servers');

    await Promise.all([a.host.powerOff(), b.host.powerOff()]);
    await eventually('the other three take a write', async () => (await createToken(e, 'server')) !== '');
    for (const name of ['a', 'b']) await e.host.sh('flotilla node remove --force --yes "$1"', name);
    t.same(await describeMembers(e), ['c voter', 'd voter', 'e voter']);
  },
);

scenario(
  'a single server handles an interrupted init, a new address and expiring certificates',
  { skip: missingTools('cc') },
  async (t, hosts) => {
    const host = await hosts.add('a', { movableClock: true });
    await host.sh('flotilla image load "$1"', await hosts.busyboxArchive());

    await t.test(
      'rolling back an interrupted flotilla init keeps the images that were already on the machine',
      async (t) => {
        const { daemon } = startMachine(host, 'init');
        await daemon.printed(/member is ready/);
        await daemon.stop('SIGINT');
        t.match(daemon.output(), 'All changes were undone');
        t.match(await host.sh('flotilla image ls'), 'busybox');
      },
    );

    const a = await started(host, 'init');
    await startSleeper(await adminClient(hosts, a), a, busyboxImage);

    await t.test('a single server recovers after its IP address changes, and restarts its pod', async (t) => {
      const before = sleeperPid(a);
      await host.changeAddress('192.0.2.50');
      await eventually('it has the new address', () => hasAddress(host, host));
      await t.resolves(until('the pod runs again', () => ![undefined, before].includes(sleeperPid(a))));
    });

    const renewOn = async (t: Test, day: number): Promise<void> => {
      const certificate = (): string => readFileSync(host.path(`${stateDirectory}/pki/apiserver.crt`), 'utf8');
      const [before, pod] = [certificate(), sleeperPid(a)];
      host.shiftClock(day * 86_400);
      await eventually(`all works on day ${day}`, async () => {
        if (certificate() === before || a.processOf('agent')?.state !== 'ready') return false;
        // Use `flotilla logs` and not kubectl, because Go programs do not see the shifted clock.
        return (await host.flotilla('logs', 'sleeper-a')).code === 0;
      });
      t.equal(sleeperPid(a), pod);
    };
    await t.test('a running server renews its certificates before they expire, without restarting its pod', (t) =>
      renewOn(t, 250),
    );
    await t.test(
      'a running server renews its certificates after they have expired, and after the clock was set back',
      fullSizeOnly,
      async (t) => {
        for (const day of [700, 0]) await renewOn(t, day);
      },
    );

    await t.test(
      'flotilla leave on the only server removes everything except a last snapshot and the image that the user loaded',
      async (t) => {
        await host.sh(`flotilla leave --force --yes; rm -r ${stateDirectory}/last-snapshots`);
        t.match(await host.sh('flotilla image ls'), 'busybox');
        await host.sh('flotilla image rm "$1"', busyboxImage);
        t.equal(await tracesOn(host), '');
      },
    );
  },
);

scenario('a cluster runs on an existing etcd, over TLS', { skip: missingTools('etcd') }, async (t, hosts) => {
  const first = await hosts.add('a');
  const [url, certs] = ['https://192.0.2.1:2379', `${hosts.directory}/certs`];
  await first.sh('flotilla certs etcd=192.0.2.1 --dir "$1"', certs);
  const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`];
  const pair = [`--cert-file=${certs}/etcd-server.crt`, `--key-file=${certs}/etcd-server.key`];
  const clients = ['--client-cert-auth', `--trusted-ca-file=${certs}/ca.crt`];
  await hosts.outside
    .start(['etcd', `--data-dir=${hosts.directory}/etcd`, ...urls, ...pair, ...clients])
    .printed(/serving client (requests|traffic)/);
  const datastore = [
    `--datastore-endpoint=${url}`,
    `--datastore-cafile=${certs}/ca.crt`,
    `--datastore-certfile=${certs}/root-client.crt`,
    `--datastore-keyfile=${certs}/root-client.key`,
  ];
  const a = await started(first, 'init', ...datastore);
  t.notOk(existsSync(first.path(`${stateDirectory}/store`)));
  t.same(await nodeNames(await adminClient(hosts, a)), ['a']);

  const skip = fullSizeOnly.skip || missingTools('containerd');
  await t.test(
    "a server can join and leave a cluster that uses external etcd, and can then restore that cluster's backup into Flotilla's own store",
    { skip },
    async (t) => {
      const second = await hosts.add('b');
      await hosts.startContainerd(second);
      const b = await started(second, 'join', await createToken(a, 'server'), '--runtime', 'containerd');
      t.notOk(existsSync(second.path(`${stateDirectory}/store`)));
      await startSleeper(await adminClient(hosts, b), b, busyboxImage);
      t.match(await second.sh('flotilla get nodes -o wide'), /\nb .*containerd:/);
      t.match(await second.flotilla('leave', '--force', '--yes'), { code: 0 });
      t.equal(await second.sh('ctr --namespace k8s.io containers list --quiet'), '');
      t.match(await second.flotilla('init', '--foreground', ...datastore), { stderr: /holds a cluster already/ });

      const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { namespace: 'default', name: 'kept' } } as const;
      await (await adminClient(hosts, a)).resource(secrets).create({ ...secret, data: { password: 'c2VjcmV0' } });
      const [backup, passphrase] = [`${hosts.directory}/backup`, `${hosts.directory}/passphrase`];
      await first.sh('echo secret >"$2"; flotilla backup "$1" <"$2"', backup, passphrase);
      await first.powerOff();
      const restored = await started(second, 'restore', backup, `--passphrase-file=${passphrase}`);
      t.same(await describeMembers(restored), ['b voter'], 'its backup is restored to a store of its own');
      const { data } = await (await adminClient(hosts, restored)).resource(secrets).get(secret.metadata);
      t.same(data, { password: 'c2VjcmV0' });
    },
  );
});

scenario(
  'under systemd, init installs a unit that can be restarted without restarting pods, and leave removes the unit',
  { skip: fullSizeOnly.skip || missingTools('systemd-analyze') },
  async (t, hosts) => {
    const host = await hosts.add('a');
    const systemd = host.start(['sh', sourceFile('systemd.sh')]);
    const [, pid = ''] = await systemd.printed(/^systemd is process (\d+)$/m);
    const sh = (script: string): Promise<string> => host.sh('nsenter --target "$1" --all sh -ec "$2"', pid, script);
    t.match(await sh('flotilla init'), /^flotilla join \S+$/m);
    t.equal(await sh('systemd-analyze verify /etc/systemd/system/flotilla.service 2>&1'), '');
    t.equal(await sh('systemctl is-enabled flotilla; systemctl is-active flotilla'), 'enabled\nactive');
    await startSleeper(await adminClient(hosts, { host }), { host });
    const pod = sleeperPid({ host });
    for (const command of ['restart', 'kill --signal=KILL']) {
      await sh(`systemctl ${command} flotilla`);
      await eventually(
        `it serves after systemctl ${command}`,
        async () => (await sh('flotilla logs sleeper-a')) === '',
      );
    }
    t.equal(sleeperPid({ host }), pod);
    await sh('flotilla leave --force --yes');
    t.equal(await sh('ls /etc/systemd/system/*.wants /etc/systemd/system 2>&1 | grep flotilla || true'), '');
    t.equal(sleeperPid({ host }), undefined);
  },
);
