/**
 * Compares the metric names on the store's `/metrics` with those of a real etcd. Each etcd metric that the store lacks
 * is listed here, with the reason.
 */
import t from 'tap';
import { connectService, etcdserverpb, kvService, openChannel } from '@flotilla/wire';
import { connect } from '../support/client.ts';
import { conformance } from '../support/rules.ts';
import { type Level, type Server, hasEtcd, ourThree, serverKinds, startEtcd } from '../support/servers.ts';

const { ACTIVATE, DEACTIVATE } = etcdserverpb.AlarmRequest.AlarmAction;

interface LeftOut {
  readonly names: RegExp;
  /** Why Flotilla's store does not have these metrics. */
  readonly reason: string;
  /** The first etcd release that has these metrics. */
  readonly since?: Level;
  /** The first etcd release that no longer has these metrics. */
  readonly until?: Level;
}

const leftOut: readonly LeftOut[] = [
  { names: /^go_/, reason: 'they describe the Go runtime; the store has nodejs_… metrics instead' },
  { names: /^promhttp_/, reason: "they describe Go's handler for the metrics endpoint" },
  { names: /^etcd_server_go_version$/, reason: 'the store is not written in Go' },
  { names: /^process_virtual_memory_max_bytes$/, reason: 'a limit that Node can neither read nor set' },
  { names: /^etcd_debugging_store_/, reason: 'they describe the v2 store, which Flotilla does not have' },
  { names: /^etcd_grpc_proxy_/, reason: 'they describe the gRPC proxy, which Flotilla does not have' },
  {
    names: /^etcd_debugging_disk_backend_|^etcd_disk_backend_(defrag|snapshot)_/,
    reason: "they describe bbolt's commits",
  },
  { names: /^etcd_mvcc_db_open_read_transactions$/, reason: "they describe bbolt's transactions" },
  {
    names: /^etcd_(debugging_)?snap_/,
    reason: 'they describe snapshot files, and in Flotilla the state database is the snapshot',
  },
  {
    names: /^etcd_debugging_mvcc_db_total_size_in_bytes$/,
    reason: 'the old name of etcd_mvcc_db_total_size_in_bytes',
    until: '3.5',
  },
  {
    names: /^etcd_debugging_server_watch_send_loop_/,
    reason: 'the store has no watch send loop',
    since: '3.7',
  },
  { names: /^etcd_disk_defrag_inflight$/, reason: 'no request waits for a defragmentation' },
  {
    names: /^etcd_disk_wal_write_duration_seconds$/,
    reason: 'a write and its sync are one operation, which is timed as the sync',
    since: '3.6',
  },
  {
    names: /^etcd_server_apply_duration_seconds$/,
    reason: 'entries are applied in batches, and are not timed individually',
    since: '3.5',
  },
  {
    names: /^etcd_server_(range|request)_duration_seconds$/,
    reason: 'calls are timed by grpc_server_handling_seconds, if extensive metrics are enabled',
    since: '3.6',
  },
];

/** Metrics that etcd added after 3.4, and that the store must also have. */
const laterNames = [
  'etcd_debugging_auth_revision',
  'etcd_debugging_mvcc_compact_revision',
  'etcd_debugging_mvcc_current_revision',
  'etcd_debugging_mvcc_total_put_size_in_bytes',
  'etcd_debugging_server_alarms',
  'etcd_disk_wal_write_bytes_total',
  'etcd_server_client_requests_total',
  'etcd_server_feature_enabled',
  'etcd_server_healthcheck',
  'etcd_server_healthchecks_total',
  'os_fd_limit',
  'os_fd_used',
];

/** Fetches a server's metrics, and returns the type of each metric, keyed by name. */
async function metricsOf(target: string): Promise<ReadonlyMap<string, string>> {
  const text = await (await fetch(`http://${target}/metrics`)).text();
  const types = text.matchAll(/^# TYPE (\S+) (\S+)$/gm);
  return new Map([...types].map(([, name = '', type = '']) => [name, type]));
}

t.test(
  'the store records gRPC call durations with --metrics=extensive but not with --metrics=basic, as etcd does',
  { skip: !hasEtcd && 'etcd is not installed' },
  async (t) => {
    for (const name of ['one member', 'etcd']) {
      for (const metrics of ['basic', 'extensive']) {
        const server = await serverKinds.find((kind) => kind.name === name)?.start({ all: { metrics } });
        const target = server?.targets[0] ?? '';
        const channel = openChannel({ target });
        try {
          await connectService(channel, kvService).Put({ key: Buffer.from('k') });
          const text = await (await fetch(`http://${target}/metrics`)).text();
          const counts = text.matchAll(/^grpc_server_handling_seconds_count\{(.*)\} (\d+)$/gm);
          const ofPut = [...counts].find(([, labels = '']) => labels.includes('grpc_method="Put"'));
          t.equal(ofPut?.[2], metrics === 'extensive' ? '1' : undefined, `${name}, ${metrics}`);
        } finally {
          channel.close();
          await server?.stop();
        }
      }
    }
  },
);

t.test(
  'the store exposes every metric of etcd with the same type, except for a documented list',
  { skip: !hasEtcd && 'etcd is not installed' },
  async (t) => {
    const servers = await Promise.all([ourThree.start({}), startEtcd(3, {})]);
    try {
      const [ours, theirs] = await Promise.all(servers.map(metricsOfUse));
      const { level } = servers[1];
      const missing = [...(theirs?.keys() ?? [])].filter((name) => ours?.has(name) !== true);
      const kindOf = (metrics: ReadonlyMap<string, string> | undefined, name: string): string =>
        `${name} ${metrics?.get(name)}`;
      const shared = [...(theirs?.keys() ?? [])].filter((name) => ours?.has(name) === true);
      t.strictSame(
        shared.map((name) => kindOf(ours, name)),
        shared.map((name) => kindOf(theirs, name)),
        'and those that are shared are of the same kind',
      );
      t.ok(missing.length > 0 && (ours?.size ?? 0) > 20, 'both have metrics');
      const expected = leftOut.filter(({ since = '', until = '9' }) => since <= level && level < until);
      t.strictSame(
        missing.filter((name) => !expected.some(({ names }) => names.test(name))),
        [],
        'nothing else is missing',
      );
      for (const { names, reason } of expected) {
        t.ok(
          missing.some((name) => names.test(name)),
          `${names} is missing indeed: ${reason}`,
        );
      }
      for (const name of laterNames) {
        t.ok(ours?.has(name), name);
        if (level >= '3.7') t.ok(theirs?.has(name), `etcd has ${name}`);
      }
    } finally {
      await Promise.all(servers.map((server) => server.stop()));
    }
  },
);

/** Returns the last member's metrics after a write, a read, an alarm and a readiness check. */
async function metricsOfUse({ targets }: Server): Promise<ReadonlyMap<string, string>> {
  const target = targets.at(-1) ?? '';
  const client = connect(target);
  try {
    await client.kv.Put({ key: Buffer.from('k') });
    await client.kv.Range({ key: Buffer.from('k') });
    for (const action of [ACTIVATE, DEACTIVATE]) {
      await client.maintenance.Alarm({ action, memberID: 5, alarm: etcdserverpb.AlarmType.CORRUPT });
    }
    await fetch(`http://${target}/readyz`);
    return await metricsOf(target);
  } finally {
    client.close();
  }
}

conformance('Metrics', ({ rule }) => {
  rule('/metrics shows each active alarm with the id of its member', { since: '3.6' }, async ({ t, clients }) => {
    const [client] = clients;
    const alarm = { memberID: 0xabc, alarm: etcdserverpb.AlarmType.NOSPACE };
    const shown = async (): Promise<readonly string[]> => {
      const text = await (await fetch(`http://${client?.target}/metrics`)).text();
      return text.match(/^etcd_debugging_server_alarms\{.* [1-9]\d*$/gm) ?? [];
    };
    t.strictSame(await shown(), []);
    await client?.maintenance.Alarm({ action: ACTIVATE, ...alarm });
    const [line = '', ...others] = await shown();
    t.match(line, /alarm_type="NOSPACE"/);
    t.match(line, /server_id="abc"/);
    t.strictSame(others, []);
    await client?.maintenance.Alarm({ action: DEACTIVATE, ...alarm });
    t.strictSame(await shown(), []);
  });
});

conformance(
  'Metrics of feature gates',
  ({ rule }) => {
    rule(
      'the metric etcd_server_feature_enabled is 1 for an enabled feature gate and 0 for a disabled one',
      { since: '3.6' },
      async ({ t, client }) => {
        const text = await (await fetch(`http://${client.target}/metrics`)).text();
        const gates = text.match(/^etcd_server_feature_enabled\{.*$/gm) ?? [];
        const of = (name: string): string | undefined => gates.find((line) => line.includes(`name="${name}"`));
        t.match(of('CompactHashCheck'), /stage="ALPHA".*\} 1$/);
        t.match(of('InitialCorruptCheck'), /stage="ALPHA".*\} 0$/);
      },
    );
  },
  { since: { '3.6': { 'feature-gates': 'CompactHashCheck=true' } } },
);
