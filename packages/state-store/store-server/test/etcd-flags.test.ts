/** Tests that each flag of etcd 3.7 takes effect, is ignored with a log line, or is refused with a reason. */
import t from 'tap';
import type { OptionTable } from '@flotilla/base';
import { storeOptionTable } from '@flotilla/store-server';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import { planCluster, startAll } from './support/cluster.ts';
import { parseStoreSettings } from './support/parse-settings.ts';
import { recordingLogger } from './support/tls-members.ts';

const words = (text: string): readonly string[] => text.split(/\s+/).filter(Boolean);
const nameOf = (flag: string): string => flag.replace(/=.*/, '');

/** Parses flags that are written without dashes. A later one replaces an earlier one. */
function parse(text: string) {
  const flags = new Map(words(text).map((flag) => [nameOf(flag), `--${flag}`]));
  return parseStoreSettings({ argv: [...flags.values()], env: {} });
}

const https = 'listen-client-urls=https://a:1 listen-peer-urls=https://a:2';
const tls = `${https} cert-file=a key-file=a trusted-ca-file=a peer-cert-file=a peer-key-file=a peer-trusted-ca-file=a
  peer-client-cert-file=a peer-client-key-file=a`;

/** Pairs of a command line, and the flags that change the settings when they are added to it one at a time. */
const working = [
  [
    '',
    `advertise-client-urls=http://b:1 auth-token=jwt,sign-method=RS256 auth-token-ttl=7 auto-compaction-retention=7
    bcrypt-cost=7 corrupt-check-time=7s cors=* data-dir=b discovery-srv=b election-timeout=700 enable-grpc-gateway=false
    feature-gates=InitialCorruptCheck=true force-new-cluster grpc-keepalive-interval=7s grpc-keepalive-min-time=7s
    grpc-keepalive-timeout=7s heartbeat-interval=7 host-whitelist=b initial-advertise-peer-urls=http://b:1
    initial-cluster=default=http://localhost:2380,b=http://b:1 initial-cluster-state=existing initial-cluster-token=b
    listen-client-http-urls=http://localhost:7 listen-client-urls=http://localhost:7 listen-peer-urls=http://localhost:7
    listen-metrics-urls=http://0.0.0.0:7 max-concurrent-streams=7 max-learners=7 max-request-bytes=7 max-txn-ops=7
    metrics=extensive name=b pre-vote=false quota-backend-bytes=7 snapshot-catchup-entries=7 snapshot-count=7
    strict-reconfig-check=false unsafe-no-fsync wal-dir=b watch-progress-notify-interval=7s
    warning-apply-duration=7s warning-unary-request-duration=7s`,
  ],
  ['auto-compaction-retention=7', 'auto-compaction-mode=revision'],
  ['feature-gates=CompactHashCheck=true', 'compact-hash-check-time=7s'],
  ['discovery-srv=a', 'discovery-srv-name=b'],
  [
    'discovery-endpoints=a:1 discovery-token=a discovery-user=a',
    `discovery-cacert=b discovery-cert=b discovery-dial-timeout=7s discovery-endpoints=b:1 discovery-key=b
    discovery-insecure-skip-tls-verify discovery-insecure-transport=false discovery-keepalive-time=7s discovery-user=b
    discovery-keepalive-timeout=7s discovery-password=b discovery-request-timeout=7s discovery-token=b`,
  ],
  [
    tls,
    `cert-file=b cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 client-cert-allowed-hostname=b client-cert-auth
    client-crl-file=b key-file=b peer-cert-allowed-cn=b peer-cert-allowed-hostname=b peer-cert-file=b peer-crl-file=b
    peer-client-cert-file=b peer-client-key-file=b peer-key-file=b peer-skip-client-san-verification
    peer-trusted-ca-file=b tls-max-version=TLS1.2 tls-min-version=TLS1.3 trusted-ca-file=b`,
  ],
  [`${https} auto-tls peer-auto-tls`, 'self-signed-cert-validity=7'],
] as const;

const ignored = words(`backend-batch-interval=7s backend-batch-limit=7 backend-bbolt-freelist-type=map
  bootstrap-defrag-threshold-megabytes=7 client-cert-file=b client-key-file=b compaction-batch-limit=7
  compaction-sleep-interval=7s discovery-fallback=exit distributed-tracing-address=b:1 distributed-tracing-instance-id=b
  distributed-tracing-sampling-rate=7 distributed-tracing-service-name=b downgrade-check-time=7s enable-pprof
  initial-election-tick-advance log-format=console log-rotation-config-json={} logger=zap max-snapshots=7 max-wals=7
  memory-mlock raft-read-timeout=7s raft-write-timeout=7s socket-reuse-address socket-reuse-port v2-deprecation=gone`);

const refused = words('enable-distributed-tracing enable-log-rotation');

/** The tests in `tls/` and those of the `flotilla store` daemon cover these. */
const testedElsewhere = words('auto-tls peer-auto-tls peer-client-cert-auth config-file log-level log-outputs version');

t.test('the lists of working, ignored and refused flags cover all 113 documented flags of etcd 3.7', async (t) => {
  const names = [...working.flatMap(([, flags]) => words(flags)), ...ignored, ...refused, ...testedElsewhere];
  t.equal(new Set(names.map(nameOf)).size, 113);
});

t.test("each working etcd flag changes a member's settings", async (t) => {
  for (const [base, flags] of working) {
    for (const flag of words(flags)) {
      const settings = parse(`${base} ${flag}`);
      t.strictNotSame(settings, parse(base), flag);
      t.strictSame([...settings.idleFlags, ...settings.idleTlsFlags], [], flag);
    }
  }
});

t.test('each ignored etcd flag is reported with the reason that the help gives', async (t) => {
  const table: OptionTable = storeOptionTable;
  for (const given of ignored) {
    const flag = nameOf(given);
    t.strictSame(parse(given).idleFlags, [{ flag, reason: table[flag]?.help.replace('Ignored: ', '') }]);
  }
});

t.test('a flag that switches on an unsupported feature is refused with a reason, unless it is false', async (t) => {
  for (const flag of [...refused, 'feature-gates=SetMemberLocalAddr']) {
    t.throws(() => parse(`${flag}=true`), { code: 'INVALID_OPTIONS', message: /is not supported: \w+/ });
    t.doesNotThrow(() => parse(`${flag}=false`));
  }
  for (const flag of ['v2-deprecation=not-yet', 'discovery-fallback=proxy']) t.throws(() => parse(flag), /no v2 API/);
});

t.test('a flag that restricts access by certificate is refused if the member listens only in plaintext', async (t) => {
  for (const flag of words(`client-cert-auth trusted-ca-file=a client-crl-file=a client-cert-allowed-hostname=a
    peer-client-cert-auth peer-trusted-ca-file=a peer-crl-file=a peer-cert-allowed-cn=a peer-cert-allowed-hostname=a`)) {
    t.throws(() => parse(`allow-plaintext ${flag}`), { message: `--${nameOf(flag)} would keep nobody out` });
  }
  const onlyMetrics = `${tls} listen-client-urls=http://localhost:1 listen-metrics-urls=https://a:3`;
  const onlyDials = `${tls} listen-peer-urls=http://localhost:2 initial-cluster=b=https://b:2`;
  for (const [base, flags] of [
    [onlyMetrics, 'client-cert-auth trusted-ca-file=a client-crl-file=a client-cert-allowed-hostname=a'],
    [onlyDials, 'peer-client-cert-auth peer-crl-file=a peer-cert-allowed-cn=a peer-cert-allowed-hostname=a'],
  ] as const) {
    for (const flag of words(flags))
      t.throws(() => parse(`${base} ${flag}`), { message: `--${nameOf(flag)} would keep nobody out` }, flag);
  }
  t.equal(parse(onlyDials).peerTls?.ca, 'a', 'the CA still verifies the peers that the member dials');
});

t.test('plaintext client and peer URLs beyond loopback need --allow-plaintext', async (t) => {
  for (const flag of ['listen-client-urls', 'listen-client-http-urls', 'listen-peer-urls']) {
    for (const url of ['http://0.0.0.0:1', 'http://[::]:1', 'http://10.1.2.3:1']) {
      t.throws(() => parse(`${flag}=${url}`), { message: 'set --allow-plaintext' });
      t.strictSame(parse(`${flag}=${url} allow-plaintext`).exposedUrls, [url]);
    }
  }
});

t.test('the empty and zero values that select a default in etcd do so too', async (t) => {
  const unset = `data-dir= wal-dir= initial-cluster= cert-file= trusted-ca-file= snapshot-count=0 quota-backend-bytes=0
    snapshot-catchup-entries=0 watch-progress-notify-interval=0s`;
  t.strictSame(parse(unset), parse(''));
});

t.test('a duration as the retention of revision mode compacts nothing, and is reported', async (t) => {
  const { autoCompaction, idleFlags } = parse('auto-compaction-mode=revision auto-compaction-retention=5m');
  t.equal(autoCompaction, undefined);
  t.match(idleFlags, [{ flag: 'auto-compaction-retention', reason: 'nothing is compacted' }]);
});

t.test('a member logs ignored flags, can disable its gateway, and hides its flags on the metrics port', async (t) => {
  const metrics = `http://127.0.0.1:${(await reservePorts(1))[0]}`;
  const plan = await planCluster(1, { 'max-wals': 5, 'enable-grpc-gateway': false, 'listen-metrics-urls': [metrics] });
  const lines: string[] = [];
  const [member] = await startAll(plan, { logger: recordingLogger(lines) });
  t.teardown(async () => {
    await member?.close();
    await plan.clean();
  });
  t.match(lines.join('\n'), /ignoring a flag that has no effect.*max-wals/);
  const client = `http://${plan.endpoints[0]}`;
  t.match(await fetch(`${client}/v3/kv/put`, { method: 'POST', body: '{"key":"YQ=="}' }), { status: 404 });
  t.match(await fetch(`${client}/health`), { status: 200 });
  t.match(await fetch(`${metrics}/health`), { status: 200 });
  t.match(await fetch(`${metrics}/debug/vars`), { status: 404 });
});
