/** Tests how a store member's config file in etcd's YAML format is converted to flags, and which flags it may replace. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { storeOptionTable } from '@flotilla/store-server';
import t from 'tap';
import { flagsOfConfigFile } from '../../dist/daemon/config-file.js';
import { store } from '../../dist/daemon/daemon.js';
import { silentLogger, systemClock } from '@flotilla/base';
import { startDaemon } from '@flotilla/base/daemon';

const read = (directory: string, text: string): readonly string[] => {
  const file = join(directory, 'etcd.conf.yml');
  writeFileSync(file, text);
  return flagsOfConfigFile(file, storeOptionTable);
};

t.test(
  'flagsOfConfigFile converts top-level and section keys to flags, and skips empty values and keys of older etcd releases',
  async (t) => {
    const flags = read(
      t.testdir(),
      `
name: m1
data-dir:
listen-client-urls: https://127.0.0.1:2379,https://127.0.0.2:2379
heartbeat-interval: 50
watch-progress-notify-interval: 5000000000
strict-reconfig-check: false
proxy: 'off'
cipher-suites: [TLS_A, TLS_B]
client-transport-security:
  cert-file: a.pem
  client-cert-auth: true
peer-transport-security:
  cert-file: b.pem
  allowed-cn: [m1, m2]
discovery-config:
  token: T
  client:
    endpoints: ['127.0.0.1:1']
    secure: { cacert: ca.pem }
`,
    );
    t.strictSame(flags, [
      '--name=m1',
      '--listen-client-urls=https://127.0.0.1:2379,https://127.0.0.2:2379',
      '--heartbeat-interval=50',
      '--watch-progress-notify-interval=5000000000ns',
      '--strict-reconfig-check=false',
      '--cipher-suites=TLS_A,TLS_B',
      '--cert-file=a.pem',
      '--client-cert-auth=true',
      '--peer-cert-file=b.pem',
      '--peer-cert-allowed-cn=m1,m2',
      '--discovery-token=T',
      '--discovery-endpoints=127.0.0.1:1',
      '--discovery-cacert=ca.pem',
    ]);
  },
);

t.test('flagsOfConfigFile reports all problems of an invalid config file in one error', async (t) => {
  const directory = t.testdir();
  const told = {
    code: 'CONFIG_INVALID',
    message: /:1: nme is an unknown key\n.*:2: client-transport-security.cert is an unknown key\n.*:3: name is no/,
  };
  t.throws(() => read(directory, 'nme: m1\nclient-transport-security: { cert: a }\nname: { a: 1 }\n'), told);
  t.throws(() => read(directory, 'name: "m1'), { code: 'CONFIG_INVALID' });
  t.throws(() => read(directory, '- a'), { code: 'CONFIG_INVALID', message: /not a mapping/ });
  t.throws(() => flagsOfConfigFile(join(directory, 'none'), storeOptionTable), { code: 'CONFIG_UNREADABLE' });
});

t.test('a config file may not replace a flag or variable that restricts access or places data', async (t) => {
  const file = join(t.testdir(), 'etcd.conf.yml');
  // The invalid timeout is noticed after the flags were compared, and keeps every member from starting.
  const accepted = { message: /^--election-timeout/ };
  const start = (text: string, argv: readonly string[], env = {}) => {
    writeFileSync(file, `election-timeout: 5\n${text}`);
    return startDaemon(
      store,
      { argv: [`--config-file=${file}`, ...argv] },
      { env, clock: systemClock, logger: () => silentLogger },
    );
  };
  for (const flag of `data-dir=a wal-dir=a founded-marker=a name=a initial-cluster-state=existing client-cert-auth
    trusted-ca-file=a peer-cert-allowed-cn=a peer-crl-file=a tls-min-version=TLS1.3 host-whitelist=a cors=a
    enable-grpc-gateway=false auth-token-ttl=1 listen-peer-urls=https://a:1 discovery-cacert=a`.split(/\s+/)) {
    await t.rejects(start('', [`--${flag}`]), { message: `would override --${flag.replace(/=.*/, '')} ` }, flag);
  }
  await t.rejects(start('listen-client-urls: http://0.0.0.0:2379', ['--listen-client-urls=http://localhost:2379']), {
    message: 'would override --listen-client-urls',
  });
  const debian = { ETCD_NAME: 'host', ETCD_DATA_DIR: '/var/lib/etcd/default' };
  await t.rejects(start('data-dir: /srv', [], debian), { code: 'INVALID_OPTIONS', message: /ETCD_DATA_DIR.*"\/srv"/ });
  await t.rejects(start('data-dir: /srv', [], { ...debian, ETCD_DATA_DIR: '' }), accepted);
  await t.rejects(start('name: a\ndata-dir: /var/lib/etcd/default/', [], debian), accepted);
  await t.rejects(start('host-whitelist: a,b', ['--host-whitelist=b,a', '--wal-dir=', '--log-level=warn']), accepted);
});
