/** Tests parsing and validation of a member's flags and environment variables. */
import t from 'tap';
import { storeSettings, deriveMemberId } from '@flotilla/store-server';
import { parseStoreSettings } from './support/parse-settings.ts';

const parse = (...argv: string[]): ReturnType<typeof parseStoreSettings> => parseStoreSettings({ argv, env: {} });

t.test("a member's default settings match etcd's defaults", (t) => {
  const settings = parse();
  t.match(settings, {
    name: 'default',
    dataDir: 'default.etcd',
    heartbeatMs: 100,
    electionTicks: 10,
    snapshotCount: 10_000,
    catchUpEntries: 5000,
    quotaBytes: 2 ** 31,
    maxRequestBytes: 1.5 * 2 ** 20,
    maxTxnOps: 128,
    grpcServer: 'flotilla',
    watchProgressIntervalMs: 600_000,
    listenClientUrls: ['http://localhost:2379'],
  });
  t.equal(settings.membership.members.length, 1);
  t.end();
});

t.test('the derived member id and cluster id equal those of a real etcd with the same flags', (t) => {
  // The expected ids are those that etcd 3.4 prints for this peer URL and cluster token.
  t.equal(deriveMemberId(['http://localhost:2380'], 'etcd-cluster').toString(16), '8e9e05c52164694d');
  t.equal(parse().membership.clusterId.toString(16), 'cdf818194e3a8c32');
  t.end();
});

t.test("a member's flags override ETCD_* environment variables, which override the defaults", (t) => {
  const env = {
    ETCD_NAME: 'a',
    ETCD_SNAPSHOT_COUNT: '7',
    ETCD_INITIAL_CLUSTER: 'b=http://127.0.0.1:1',
    ETCD_INITIAL_ADVERTISE_PEER_URLS: 'http://127.0.0.1:1',
  };
  const settings = parseStoreSettings({ argv: ['--name', 'b'], env });
  t.match(settings, { name: 'b', snapshotCount: 7, dataDir: 'b.etcd' });
  t.end();
});

t.test("a member's corruption checks are off by default, and are enabled by flags and feature gates", (t) => {
  t.strictSame(parse().corruption, { atStart: false, everythingMs: 0, compactedMs: 0 });
  const gates = '--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true';
  t.strictSame(parse(gates, '--corrupt-check-time=2h').corruption, {
    atStart: true,
    everythingMs: 7_200_000,
    compactedMs: 60_000,
  });
  const all = ['StopGRPCServiceOnDefrag', 'LeaseCheckpoint', 'LeaseCheckpointPersist', 'SetMemberLocalAddr'];
  const more = ['PriorityRequest', 'TxnModeWriteWithSharedBuffer', 'FastLeaseKeepAlive'];
  const idle = [...all, ...more];
  const { corruption, featureGates } = parse(
    `--feature-gates=${idle.map((gate, i) => `${gate}=${i % 2 === 0}`).join(',')},CompactHashCheck=true`,
  );
  t.strictSame(featureGates.idle, idle, 'the other gates of etcd 3.7 are taken, and known to change nothing');
  t.match(corruption, { atStart: false, compactedMs: 60_000 });
  for (const [gates, atStart, compactedMs] of [
    ['AllAlpha=true', true, 60_000],
    ['AllAlpha=1,CompactHashCheck=F', true, 0],
    [' InitialCorruptCheck = t ,AllAlpha=false', true, 0],
    ['CompactHashCheck=true,AllAlpha=true,CompactHashCheck=false', true, 0],
    ['AllBeta=true', false, 0],
  ] as const) {
    t.match(parse(`--feature-gates=${gates}`).corruption, { atStart, compactedMs }, gates);
  }
  t.throws(() => parse('--feature-gates=LeaseCheckpoint=maybe'), { message: /must be LeaseCheckpoint=true or/ });
  for (const wrong of ['NoSuchGate=true', 'CompactHashCheck', 'CompactHashCheck=yes', 'CompactHashCheck=true=']) {
    t.throws(() => parse(`--feature-gates=${wrong}`), { code: 'INVALID_OPTIONS', message: /--feature-gates/ });
  }
  t.end();
});

t.test('parseStoreSettings reports all invalid options in one error, naming the flag for each', (t) => {
  const argv = [
    '--listen-client-urls=http://0.0.0.0:2379,ftp://x:1',
    '--heartbeat-interval=0',
    '--initial-cluster-state=odd',
    '--bogus',
  ];
  t.throws(() => parse(...argv), {
    code: 'INVALID_OPTIONS',
    message: /--bogus[^]*--initial-cluster-state[^]*--heartbeat-interval/,
  });
  t.throws(() => parse('--listen-client-urls=http://0.0.0.0:2379', '--listen-peer-urls=http://10.1.2.3:2380'), {
    message:
      /--listen-client-urls: 0\.0\.0\.0 is not a loopback address, and plaintext listeners are limited to loopback[^]*10\.1\.2\.3/,
  });
  t.throws(() => parse('--election-timeout=400'), { message: /at least five times/ });
  t.match(parse('--initial-cluster=other=http://localhost:2380').initialClusterMismatch, /does not list this member/);
  t.match(parse('--initial-cluster=default=http://localhost:1').initialClusterMismatch, /they must be the same/);
  t.throws(() => parse('--listen-client-http-urls=http://127.0.0.1:2379'), {
    message: /--listen-client-http-urls: http:\/\/127\.0\.0\.1:2379 is also in --listen-client-urls/,
  });
  t.throws(() => parse('--listen-client-http-urls=http://0.0.0.0:2381'), { message: /not a loopback address/ });
  t.throws(() => parse('--listen-client-http-urls=https://127.0.0.1:2381'), {
    message: /--cert-file and --key-file must/,
  });
  t.throws(() => storeSettings({ 'listen-peer-urls': [] }), { message: /at least one URL is needed/ });
  t.end();
});

const [client, peer] = [
  ['--listen-client-urls=https://0.0.0.0:2379', '--cert-file=c', '--key-file=k'],
  [
    '--listen-peer-urls=https://10.1.2.3:2380',
    '--initial-advertise-peer-urls=https://10.1.2.3:2380',
    '--peer-cert-file=c',
    '--peer-key-file=k',
    '--peer-trusted-ca-file=a',
  ],
];

t.test('parseStoreSettings combines the TLS flags into client and peer TLS settings', (t) => {
  t.match(parse(...client, '--trusted-ca-file=a', '--client-cert-auth'), {
    clientTls: { pair: { cert: 'c', key: 'k' }, ca: 'a', protocol: { minVersion: 'TLSv1.2' } },
    peerTls: undefined,
    clientCertAuth: true,
  });
  t.match(parse(...client), { clientTls: { ca: undefined } }, 'without a CA nobody is asked for a certificate');
  t.match(parse(...peer, '--peer-cert-allowed-cn=a,b'), {
    peerTls: { ca: 'a', callerPair: { cert: 'c' }, checksAddress: true, allowed: { commonNames: ['a', 'b'] } },
  });
  t.match(
    parse(...peer, '--peer-client-cert-file=o', '--peer-client-key-file=p', '--peer-skip-client-san-verification'),
    { peerTls: { pair: { cert: 'c' }, callerPair: { cert: 'o', key: 'p' }, checksAddress: false } },
  );
  t.match(parse(...client, '--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256', '--tls-max-version=TLS1.2'), {
    clientTls: { protocol: { maxVersion: 'TLSv1.2', ciphers: /:ECDHE-RSA-AES128-GCM-SHA256$/ } },
  });
  t.strictSame(parse('--cert-file=c', '--peer-key-file=k').idleTlsFlags, ['cert-file', 'peer-key-file']);
  t.end();
});

t.test('parseStoreSettings rejects incomplete or conflicting TLS flags', (t) => {
  const rejected = (argv: readonly string[], message: RegExp): void => void t.throws(() => parse(...argv), { message });
  rejected(
    ['--listen-client-urls=https://127.0.0.1:1'],
    /--cert-file and --key-file must be given for TLS on client URLs/,
  );
  rejected(client.slice(0, 2), /^--key-file must be given/);
  rejected(['--listen-metrics-urls=https://127.0.0.1:1'], /--cert-file and --key-file must be given/);
  rejected([...client, '--client-cert-auth'], /--client-cert-auth needs --trusted-ca-file/);
  rejected(peer.slice(0, 4), /--peer-trusted-ca-file is required with https peer URLs/);
  rejected(
    ['--initial-cluster=default=http://localhost:2380,b=https://b:1'],
    /--peer-cert-file and --peer-key-file must/,
  );
  rejected([...peer, '--peer-cert-allowed-cn=a', '--peer-cert-allowed-hostname=b'], /mutually exclusive/);
  rejected([...client, '--cipher-suites=TLS_ECDHE_RSA_WITH_RC4_128_SHA'], /unexpected TLS cipher suite "TLS_ECDHE_RSA/);
  rejected([...client, '--tls-min-version=TLS1.1'], /"TLS1.1" is neither TLS1.2 nor TLS1.3/);
  rejected([...client, '--tls-min-version=TLS1.3', '--tls-max-version=TLS1.2'], /is below --tls-min-version/);
  rejected(
    [...client, '--tls-min-version=TLS1.3', '--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA'],
    /--cipher-suites only applies to TLS 1\.2/,
  );
  t.end();
});

t.test('--auto-tls and --peer-auto-tls configure self-signed certificates unless certificate files are given', (t) => {
  const clientUrls = '--listen-client-urls=https://localhost:2379,https://10.1.2.3:2379,https://10.1.2.3:2378';
  const automatic = parse('--data-dir=d', clientUrls, '--listen-client-http-urls=https://[::1]:1', '--auto-tls');
  t.match(automatic, {
    clientTls: {
      pair: { cert: 'd/fixtures/client/cert.pem', key: 'd/fixtures/client/key.pem' },
      selfSigned: { hosts: ['localhost', '10.1.2.3', '::1'], validityYears: 1, dataDir: 'd' },
      ca: undefined,
    },
  });
  t.strictSame(automatic.idleAutoTls, []);
  const peerUrls = peer.slice(0, 2);
  const { peerTls } = parse('--data-dir=d', ...peerUrls, '--peer-auto-tls', '--self-signed-cert-validity=3');
  t.match(peerTls, {
    pair: { cert: 'd/fixtures/peer/cert.pem' },
    callerPair: { cert: 'd/fixtures/peer/cert.pem' },
    selfSigned: { hosts: ['10.1.2.3'], validityYears: 3 },
    checksAddress: false,
  });
  t.equal(peerTls?.ca, undefined, 'nobody is verified');
  const given = parse(...client, '--auto-tls', ...peer, '--peer-auto-tls');
  t.strictSame(given.idleAutoTls, ['client', 'peer'], 'certificates that are given count for more');
  t.equal(given.clientTls?.selfSigned, undefined);
  t.strictSame(parse('--auto-tls', '--peer-auto-tls').idleTlsFlags, ['auto-tls', 'peer-auto-tls']);
  const rejected = (argv: readonly string[], message: RegExp): void => void t.throws(() => parse(...argv), { message });
  rejected([clientUrls, '--auto-tls', '--self-signed-cert-validity=0'], /must be greater than 0/);
  rejected([clientUrls, '--auto-tls', '--key-file=k'], /^--cert-file must be given/);
  rejected(
    [...peerUrls, '--peer-auto-tls', '--peer-trusted-ca-file=a', '--peer-cert-allowed-cn=a'],
    /--peer-auto-tls does not verify .* --peer-trusted-ca-file, --peer-cert-allowed-cn would have no effect/,
  );
  t.end();
});

t.test('a member accepts Unix sockets as client URLs, but not as peer URLs', (t) => {
  const urls = ['unix://localhost:2379', 'unixs:///run/x.sock', 'unix:/run/y.sock'];
  const metrics = '--listen-metrics-urls=unix:///run/m.sock';
  const argv = [`--listen-client-urls=${urls.join(',')}`, `--advertise-client-urls=${urls.join(',')}`, metrics];
  t.match(parse('--data-dir=d', ...argv, '--auto-tls'), {
    listenClientUrls: urls,
    advertiseClientUrls: urls,
    clientTls: { selfSigned: { hosts: ['localhost'] } },
  });
  const rejected = (argv: readonly string[], message: RegExp): void => void t.throws(() => parse(...argv), { message });
  rejected(argv, /--cert-file and --key-file must be given/);
  rejected(['--listen-client-urls=unix://'], /"unix:\/\/" has no socket path/);
  rejected(['--listen-client-urls=unix://a?b'], /must not have a query/);
  rejected(['--listen-client-urls=ftp://a:1'], /http:\/\/, https:\/\/, unix:\/\/ or unixs:\/\//);
  rejected(['--listen-peer-urls=unix://localhost:2380'], /must begin with http:\/\/ or https:\/\//);
  rejected(
    ['--listen-client-urls=unix:///run/x', '--listen-client-http-urls=unix:/run/x'],
    /is also in --listen-client-urls/,
  );
  t.end();
});

t.test('etcd flags that have no effect on a member are validated, accepted and listed in idleFlags', (t) => {
  t.strictSame(parse().idleFlags, []);
  const given = ['--logger=zap', '--max-wals', '7', '--enable-pprof', '--backend-batch-interval=100ms'];
  const told = ['backend-batch-interval', 'enable-pprof', 'logger', 'max-wals'];
  t.strictSame(
    parse(...given).idleFlags.map(({ flag }) => flag),
    told,
  );
  t.throws(() => parse('--max-wals=many', '--backend-batch-interval=soon'), {
    code: 'INVALID_OPTIONS',
    message: /batch-interval.*\n.*max-wals/,
  });
  t.end();
});

t.test('parseStoreSettings rejects a negative --auto-compaction-retention', async (t) => {
  for (const [mode, retention] of [
    ['revision', '-1'],
    ['periodic', '-1'],
    ['periodic', '-5m'],
  ]) {
    const flags = [`--auto-compaction-mode=${mode}`, `--auto-compaction-retention=${retention}`];
    t.throws(() => parse(...flags), /--auto-compaction-retention: "-/, flags.join(' '));
  }
});
