/** `init` and `join` where something is wrong or unusual. The scenarios that need a cluster of their own run at full size. */
import { existsSync, readFileSync } from 'node:fs';
import { secrets } from '@flotilla/api';
import { isFullSize } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { sourceFile } from '../../hosts/commands.ts';
import type { Host } from '../../hosts/host.ts';
import { type Hosts, hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { busyboxImage } from '../../hosts/containers.ts';
import { missingTools } from '../support/tools.ts';
import {
  type Machine,
  adminClient,
  createToken,
  eventually,
  membersOf,
  nodeNames,
  printedJoinString,
  sleeperPid,
  startMachine,
  startSleeper,
  stateDirectory,
  tracesOn,
} from './machines.ts';

const skip = hostsMissing();

function scenario(title: string, run: (t: Test, hosts: Hosts) => Promise<void>, ...tools: readonly string[]): void {
  if (!isFullSize) return;
  void t.test(title, { skip: skip || missingTools(...tools) }, async (t) => run(t, await openHosts(t)));
}

async function started(host: Host, ...args: readonly string[]): Promise<Machine> {
  const machine = startMachine(host, ...args);
  await machine.ready();
  return machine;
}

void t.test('the checks name every cause, and change nothing', { skip }, async (t) => {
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

  await host.sh('mkdir "$1"; echo \'{"format": 999}\' >"$1/machine.json"', stateDirectory);
  t.match(await refusal('init', '--foreground'), /was written by a newer Flotilla \(format 999/);
});

scenario('a join that fails or is interrupted is undone, and one that is killed resumes', async (t, hosts) => {
  const [first, host] = await Promise.all([hosts.add('a'), hosts.add('b')]);
  const a = await started(first, 'init');
  const [api, token] = await Promise.all([adminClient(hosts, a), createToken(a, 'server')]);
  const checkUndone = async ({ daemon }: Machine, cause: RegExp): Promise<void> => {
    t.equal(await daemon.exited, 1);
    t.match(daemon.output(), cause);
    t.same([await membersOf(a), await nodeNames(api), await tracesOn(host)], [['a voter'], ['a'], ''], daemon.output());
  };
  await checkUndone(startMachine(host, 'join', token, '--node-name', 'a'), /the node name "a" is taken/);
  for (const [protocol, port] of [
    ['tcp', 2380],
    ['udp', 4789],
  ] as const) {
    const unblock = await hosts.blockPort(host, protocol, port);
    await checkUndone(startMachine(host, 'join', token), new RegExp(`${protocol} port ${port}`, 'i'));
    await unblock();
  }
  const steps = [/fetched the cluster's keys/, /as a learner/, /member is ready/, /the agent is ready/];
  for (const step of steps) {
    const b = startMachine(host, 'join', token);
    await b.daemon.printed(step);
    await b.daemon.stop('SIGINT');
    await checkUndone(b, /join was interrupted\nAll changes were undone/);
  }
  for (const step of steps) {
    const b = startMachine(host, 'join', token);
    await b.daemon.printed(step);
    await b.daemon.stop('SIGKILL');
  }
  const b = await started(host, 'join', token);
  t.match(b.daemon.output(), /1 voter and 1 learner, and tolerates no failure/);
  t.same(await membersOf(a), ['a voter', 'b learner']);

  t.match(await first.flotilla('leave'), { code: 0 }, 'the only voter hands over to the learner');
  t.same(await membersOf(b), ['b voter']);
});

scenario('a server whose address changes comes back, and a worker returns by join', async (t, hosts) => {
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
  const hasAddress = async (at: Host, { name, address }: Host): Promise<boolean> =>
    new RegExp(`^${name} +Ready .* ${address} `, 'm').test(await at.sh('flotilla get nodes -o wide'));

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
  t.same(await membersOf(b), ['a voter', 'b voter', 'c voter']);
});

scenario('five servers are five voters, and tolerate the loss of two', async (t, hosts) => {
  const a = await started(await hosts.add('a'), 'init');
  const join = async (name: string) => started(await hosts.add(name), 'join', await createToken(a, 'server'));
  const [b] = await Promise.all([join('b'), join('c'), join('d')]);
  t.equal((await membersOf(a)).filter((member) => member.endsWith('learner')).length, 1, 'four are three voters');
  const e = await join('e');
  t.match(e.daemon.output(), '5 voters, and tolerates the failure of 2 servers');

  await Promise.all([a.host.powerOff(), b.host.powerOff()]);
  await eventually('the other three take a write', async () => (await createToken(e, 'server')) !== '');
  for (const name of ['a', 'b']) await e.host.sh('flotilla node remove --force "$1"', name);
  t.same(await membersOf(e), ['c voter', 'd voter', 'e voter']);
});

scenario('an undone init keeps the images from before, and leave removes them', async (t, hosts) => {
  const host = await hosts.add('a');
  await host.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  const { daemon } = startMachine(host, 'init');
  await daemon.printed(/member is ready/);
  await daemon.stop('SIGINT');
  t.match(daemon.output(), 'All changes were undone');
  t.match(await host.sh('flotilla image ls'), 'busybox');
  const a = await started(host, 'init');
  await startSleeper(await adminClient(hosts, a), a, busyboxImage);
  await host.sh('flotilla leave --force');
  t.equal(await tracesOn(host), '');
});

scenario(
  'certificates are renewed while running, also after they have expired',
  async (t, hosts) => {
    const host = await hosts.add('a', { movableClock: true });
    const a = await started(host, 'init');
    await startSleeper(await adminClient(hosts, a), a);
    const pod = sleeperPid(a);
    const certificate = (): string => readFileSync(host.path(`${stateDirectory}/pki/apiserver.crt`), 'utf8');
    for (const days of [250, 700, 0]) {
      const before = certificate();
      host.shiftClock(days * 86_400);
      await eventually(`all works on day ${days}`, async () => {
        if (certificate() === before || a.processOf('agent')?.state !== 'ready') return false;
        // Programs in Go do not see the moved clock.
        return (await host.flotilla('logs', 'sleeper-a')).code === 0;
      });
    }
    t.equal(sleeperPid(a), pod);
  },
  'cc',
);

scenario(
  'a cluster runs on an existing etcd, over TLS, and on containerd',
  async (t, hosts) => {
    const [first, second] = await Promise.all([hosts.add('a'), hosts.add('b')]);
    const [url, certs] = ['https://192.0.2.1:2379', `${hosts.directory}/certs`];
    await first.sh('flotilla certs etcd=192.0.2.1 --dir "$1"', certs);
    const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`];
    const pair = [`--cert-file=${certs}/etcd-server.crt`, `--key-file=${certs}/etcd-server.key`];
    const clients = ['--client-cert-auth', `--trusted-ca-file=${certs}/ca.crt`];
    await hosts.outside
      .start(['etcd', `--data-dir=${hosts.directory}/etcd`, ...urls, ...pair, ...clients])
      .printed(/serving client (requests|traffic)/);
    await hosts.startContainerd(second);
    const datastore = [
      `--datastore-endpoint=${url}`,
      `--datastore-cafile=${certs}/ca.crt`,
      `--datastore-certfile=${certs}/root-client.crt`,
      `--datastore-keyfile=${certs}/root-client.key`,
    ];
    const a = await started(first, 'init', ...datastore);
    const b = await started(second, 'join', await createToken(a, 'server'), '--runtime', 'containerd');
    t.notOk([first, second].some((host) => existsSync(host.path(`${stateDirectory}/brain`))));
    await startSleeper(await adminClient(hosts, b), b, busyboxImage);
    t.match(await second.sh('flotilla get nodes -o wide'), /\nb .*containerd:/);
    t.match(await second.flotilla('leave', '--force'), { code: 0 });
    t.equal(await second.sh('ctr --namespace k8s.io containers list --quiet'), '');
    t.match(await second.flotilla('init', '--foreground', ...datastore), { stderr: /holds a cluster already/ });

    const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { namespace: 'default', name: 'kept' } } as const;
    await (await adminClient(hosts, a)).resource(secrets).create({ ...secret, data: { password: 'c2VjcmV0' } });
    const [backup, passphrase] = [`${hosts.directory}/backup`, `${hosts.directory}/passphrase`];
    await first.sh('echo secret >"$2"; flotilla backup "$1" <"$2"', backup, passphrase);
    await first.powerOff();
    const restored = await started(second, 'restore', backup, `--passphrase-file=${passphrase}`);
    t.same(await membersOf(restored), ['b voter'], 'its backup is restored to a store of its own');
    const { data } = await (await adminClient(hosts, restored)).resource(secrets).get(secret.metadata);
    t.same(data, { password: 'c2VjcmV0' });
  },
  'etcd',
  'containerd',
);

scenario(
  'under systemd, init installs a unit whose restart restarts no pod, and leave removes it',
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
    await sh('flotilla leave --force');
    t.equal(await sh('ls /etc/systemd/system/*.wants /etc/systemd/system 2>&1 | grep flotilla || true'), '');
    t.equal(sleeperPid({ host }), undefined);
  },
  'systemd-analyze',
);
