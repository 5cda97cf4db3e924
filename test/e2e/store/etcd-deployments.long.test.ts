/** Starts the store in place of etcd: from Debian's unit under systemd, and with the settings of two Helm charts. */
import { generateKeyPairSync } from 'node:crypto';
import { appendFileSync, copyFileSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { bootedHostsMissing, hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { missingTools } from '../../support/tools.ts';

const debianFiles = ['/usr/lib/systemd/system/etcd.service', '/etc/default/etcd'];
const debianMissing = !debianFiles.every((file) => existsSync(file)) && "needs Debian's package etcd-server";
const etcdctl = 'etcdctl --dial-timeout 60s --command-timeout 60s';

void t.test(
  "Debian's etcd unit runs the store, and becomes active once the store serves",
  { skip: bootedHostsMissing() || missingTools('etcdctl') || debianMissing },
  async (t) => {
    const host = await (await openHosts(t)).boot('a', { shared: ['/usr/bin/etcdctl'] });
    for (const file of debianFiles) copyFileSync(file, host.path(file));
    writeFileSync(host.path('/usr/bin/etcd'), '#!/bin/sh\nexec flotilla store "$@"\n', { mode: 0o755 });
    await host.sh(`useradd --system --home-dir /var/lib/etcd etcd; install -d -o etcd -m 700 /var/lib/etcd
      mkdir /etc/systemd/system/etcd.service.d
      printf '[Service]\\nNotifyAccess=all\\n' >/etc/systemd/system/etcd.service.d/notify.conf
      systemctl daemon-reload`);
    const restart = () => host.sh('systemctl restart etcd || { journalctl --sync; journalctl -u etcd; false; }');

    t.match(await host.sh('etcd --version'), /^etcd Version: 3\.7\.\d+\n/);
    await restart();
    t.equal(await host.sh(`${etcdctl} put key value`), 'OK');

    const url = `http://${host.address}:2379`;
    const configure = (...lines: readonly string[]) =>
      appendFileSync(host.path('/etc/default/etcd'), `${lines.join('\n')}\n`);
    configure(`ETCD_LISTEN_CLIENT_URLS=${url}`, `ETCD_ADVERTISE_CLIENT_URLS=${url}`, 'ETCD_SNAPSHOT_COUNT=');
    await t.rejects(restart(), { message: 'ETCD_ALLOW_PLAINTEXT=true' });
    configure('ETCD_ALLOW_PLAINTEXT=true', 'ETCD_ENABLE_V2=false', 'DAEMON_ARGS=--log-outputs=/var/lib/etcd/etcd.log');
    await restart();
    t.match(await host.sh('cat /var/lib/etcd/etcd.log'), /ETCD_ENABLE_V2[^]*not encrypted[^]*ready to serve client/);
    t.equal(await host.sh(`${etcdctl} --endpoints ${url} get key --print-value-only`), 'value');

    writeFileSync(
      host.path('/etc/etcd.yaml'),
      `name: a\ndata-dir: /var/lib/etcd/default\nlisten-client-urls: ${url}\n`,
    );
    configure('ETCD_CONFIG_FILE=/etc/etcd.yaml');
    await restart();
    t.match(await host.sh('journalctl --sync; journalctl -u etcd'), /"log-outputs".*--config-file replaces/);
    t.equal(await host.sh('systemctl stop etcd; systemctl show etcd --property Result --value'), 'success');
  },
);

const pods = ['etcd-0', 'etcd-1', 'etcd-2'];
const dnsName = (pod: string): string => `${pod}.etcd-headless.default.svc.cluster.local`;
const initialCluster = pods.map((pod) => `${pod}=http://${dnsName(pod)}:2380`).join(',');

interface Container {
  readonly args?: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** The ports and paths that the kubelet and Prometheus request. */
  readonly probes: readonly string[];
}

/** The settings that each chart passes to etcd for three replicas. Only the paths are changed. */
const charts: Readonly<Record<string, (given: { readonly pod: string; readonly tokenKey: string }) => Container>> = {
  Bitnami: ({ pod, tokenKey }) => ({
    env: {
      ETCD_ON_K8S: 'yes',
      ETCD_START_FROM_SNAPSHOT: 'no',
      ETCD_DISASTER_RECOVERY: 'no',
      ETCD_NAME: pod,
      ETCD_DATA_DIR: '/var/lib/bitnami/etcd/data',
      ETCD_LOG_LEVEL: 'info',
      ETCD_ROOT_PASSWORD: 'root-secret',
      ETCD_AUTH_TOKEN: `jwt,priv-key=${tokenKey},sign-method=RS256,ttl=10m`,
      ETCD_ADVERTISE_CLIENT_URLS: `http://${dnsName(pod)}:2379,http://etcd.default.svc.cluster.local:2379`,
      ETCD_LISTEN_CLIENT_URLS: 'http://0.0.0.0:2379',
      ETCD_INITIAL_ADVERTISE_PEER_URLS: `http://${dnsName(pod)}:2380`,
      ETCD_LISTEN_PEER_URLS: 'http://0.0.0.0:2380',
      ETCD_INITIAL_CLUSTER_TOKEN: 'etcd-cluster-k8s',
      ETCD_INITIAL_CLUSTER_STATE: 'new',
      ETCD_INITIAL_CLUSTER: initialCluster,
      ETCD_CLUSTER_DOMAIN: 'etcd-headless.default.svc.cluster.local',
    },
    probes: ['2379/livez'],
  }),
  CloudPirates: ({ pod }) => ({
    args: `--name=${pod} --listen-peer-urls=http://0.0.0.0:2380 --listen-client-urls=http://0.0.0.0:2379
      --advertise-client-urls=http://${dnsName(pod)}:2379 --initial-advertise-peer-urls=http://${dnsName(pod)}:2380
      --initial-cluster=${initialCluster} --initial-cluster-token=etcd-cluster --initial-cluster-state=new
      --data-dir=/var/lib/etcd/default.etcd --auto-compaction-mode=periodic --auto-compaction-retention=1
      --snapshot-count=10000 --quota-backend-bytes=2147483648 --max-request-bytes=1572864 --heartbeat-interval=100
      --election-timeout=1000 --max-snapshots=5 --max-wals=5 --log-level=info
      --listen-metrics-urls=http://0.0.0.0:2381`.split(/\s+/),
    probes: ['2379/health', '2379/health?serializable=true', '2381/metrics'],
  }),
};

void t.test(
  'the settings of public etcd charts start three members that pass their probes',
  { skip: hostsMissing() || missingTools('etcdctl', 'curl') },
  async (t) => {
    const hosts = await openHosts(t);
    const machines = await Promise.all(pods.map((pod) => hosts.add(pod)));
    const records = machines.map(({ address, name }) => `${address} ${dnsName(name)}`).join('\n');
    for (const machine of machines) await machine.sh('echo "$1" >>/etc/hosts', records);
    const tokenKey = join(hosts.directory, 'jwt-token.pem');
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    writeFileSync(tokenKey, privateKey.export({ type: 'pkcs1', format: 'pem' }));

    for (const [chart, render] of Object.entries(charts)) {
      const members = machines.map((machine) => {
        const { args = [], env, probes } = render({ pod: machine.name, tokenKey });
        const daemon = machine.start(['flotilla', 'store', ...args], { env: { ...env, ETCD_ALLOW_PLAINTEXT: 'true' } });
        return { machine, daemon, probes };
      });
      await Promise.all(members.map(({ daemon }) => daemon.printed(/ready to serve client requests/)));
      await machines[0]?.sh(`${etcdctl} --endpoints ${dnsName('etcd-1')}:2379 put chart ${chart}`);
      for (const { machine, daemon, probes } of members) {
        t.equal(await machine.sh(`${etcdctl} get chart --print-value-only`), chart);
        for (const probe of probes) await machine.sh('curl -fsS "$1"', `http://${machine.address}:${probe}`);
        t.notMatch(daemon.output(), 'root-secret');
      }
      await Promise.all(members.map(({ daemon }) => daemon.stop()));
    }
  },
);
