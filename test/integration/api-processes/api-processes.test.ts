/** Tests an API server with three processes as its clients and its operator see it. */
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configMaps } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { configMap, startControlPlane } from './api-processes.ts';

const policy = { apiVersion: 'audit.k8s.io/v1', kind: 'Policy', rules: [{ level: 'Metadata', verbs: ['create'] }] };

for (const processes of ['one', 'separate']) {
  t.test(`an API server with three processes acts as one (processes: ${processes})`, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-audit-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    // The cluster runs as another user if this test runs as root.
    chmodSync(directory, 0o777);
    const [policyFile, log] = [join(directory, 'policy.json'), join(directory, 'audit.log')];
    writeFileSync(policyFile, JSON.stringify(policy));
    const apiServerFlags = ['--processes=3', `--audit-policy-file=${policyFile}`, `--audit-log-path=${log}`];
    const { cluster, connect, workers } = await startControlPlane(t, { processes, apiServerFlags });
    const clients = Array.from({ length: 12 }, () => connect({ transport: 'grpc' }));
    const ids = await Promise.all(clients.map(async ({ transport }) => transport.identify?.({})));
    t.equal(new Set(ids).size, 3, 'connections are spread');
    const server = `https://${cluster.running().apiServers[0]?.endpoint}`;
    const direct = Array.from({ length: 6 }, async () =>
      connect({ transport: 'grpc', server }).transport.identify?.({}),
    );
    t.same(new Set(await Promise.all(direct)), new Set(ids), "so are those to the server's own port, as on a machine");

    for (const [i, client] of clients.entries()) {
      const { metadata } = await client.resource(configMaps).create(configMap(`spread-${i}`));
      const read = await clients
        .at(i - 1)
        ?.resource(configMaps)
        .get(metadata);
      t.equal(read?.metadata.uid, metadata.uid, 'a write can be read through another connection');
    }
    const audited = () => new Set(readFileSync(log, 'utf8').match(/"name":"spread-\d+"/g)).size;
    await until('all creates are in the audit log', () => audited() === clients.length);
    for (let scrape = 0; scrape < 3; scrape++) {
      const { stdout } = await cluster.kubectl('get', '--raw', '/metrics');
      const series = stdout.match(/^process_cpu_seconds_total\S*/gm)?.toSorted();
      t.same(
        series,
        ['', '{worker="1"}', '{worker="2"}'].map((labels) => `process_cpu_seconds_total${labels}`),
      );
    }

    const [victim = NaN] = workers();
    process.kill(victim, 'SIGKILL');
    await until('the worker is replaced', () => workers().length === 2 && !workers().includes(victim));
    for (const client of clients)
      await until('the client is served', () => client.transport.identify?.({}).catch(() => false));

    const last = workers();
    await cluster.stop();
    await until('the workers have ended', () => last.every((pid) => !existsSync(`/proc/${pid}/cwd`)));
  });
}
