/**
 * Backs up PostgreSQL, SQLite and Redis under writes and without a hook, and checks what a restore brings back. Each
 * writer moves amounts between accounts, whose sum must stay 0. `DATA_MB` sets the size of each database.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sized } from '@flotilla/base/test/support/test-run';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { makeRepositoryKeyCheap } from '../../support/restic.ts';
import { missingTools } from '../../support/tools.ts';
import { postgresImage, postgresMissing, postgresVolumePath } from '../workloads/postgres.ts';
import { programEntries } from '../workloads/program-entries.ts';
import { claimManifest } from './backup-workloads.ts';
import { eventually, startMachine, stateDirectory } from '../machines/machines.ts';

const megabytes = Number(process.env['DATA_MB'] ?? sized({ small: 15, full: 300 }));
const rows = megabytes * 1000;
const skip = hostsMissing() || missingTools('restic', 'sqlite3', 'redis-server', 'kubectl') || postgresMissing;
const sqlite = "/usr/bin/sqlite3 -cmd '.timeout 60000' bank.db";
const redis = '/usr/bin/redis-cli';
const sums = ['accounts', 'branches', 'tellers'].map((name) => `(select sum(${name[0]}balance) from pgbench_${name})`);
const transfer = (sign: string): string =>
  `update a set n = n ${sign} 1 where id = (select abs(random()) % ${rows} + 1);`;

/** `check` prints `sound` if the database has all its rows, has been written to, and adds up. */
const databases = {
  postgres: {
    serve: 'exec /entrypoint',
    ready: 'pg_isready',
    fill: `pgbench -q -i -s ${Math.ceil(megabytes / 15)}`,
    write: 'pgbench -n -c 2 -T 9999',
    check: `psql -Atc "select 'sound' from pgbench_history having sum(delta) = all (array[${sums.join(', ')}])"`,
  },
  sqlite: {
    serve: 'trap exit TERM INT; sleep 9999 & wait',
    ready: 'true',
    fill: `${sqlite} 'create table a (id integer primary key, n, pad); insert into a select value, 0, zeroblob(950) from generate_series(1, ${rows})'`,
    write: `yes 'begin; ${transfer('-')} ${transfer('+')} commit;' | ${sqlite}`,
    check: `${sqlite} "select iif(sum(n) = 0 and max(n) > 0 and count(*) = ${rows}, 'sound', '') from a where (select * from pragma_integrity_check) = 'ok'"`,
  },
  redis: {
    serve: "exec /usr/bin/redis-server --appendonly yes --save '' --auto-aof-rewrite-min-size 1mb",
    ready: `${redis} ping | grep PONG`,
    fill: `${redis} eval "for n = 1, ${rows} do redis.call('set', n, string.rep('x', 950)) end" 0`,
    write: `${redis} -r -1 eval "redis.call('incr', 'a'); redis.call('decr', 'b')" 0`,
    check: `${redis} eval "return redis.call('get', 'a') + redis.call('get', 'b') == 0 and redis.call('dbsize') == ${rows + 2} and 'sound'" 0`,
  },
};

function statefulSet(name: string, script: string): object {
  const place = { workingDir: postgresVolumePath, volumeMounts: [{ name, mountPath: postgresVolumePath }] };
  const containers = [{ name, image: 'localhost/databases:1', command: ['sh', '-c', script], ...place }];
  const volumes = [{ name, persistentVolumeClaim: { claimName: name } }];
  const template = { metadata: { labels: { name } }, spec: { containers, volumes } };
  const spec = { selector: { matchLabels: { name } }, template };
  return { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name }, spec };
}

void t.test('the backup of a busy database is consistent without a hook', { skip }, async (t) => {
  const hosts = await openHosts(t);
  const host = await hosts.add('a', { diskMegabytes: 2048 + 12 * megabytes });
  const server = startMachine(host, 'init');
  const [archive, repository, passwordFile] = ['images.tar', 'repository', 'password'].map((name) =>
    join(hosts.directory, name),
  ) as [string, string, string];
  const image = await postgresImage();
  const programs = await packTar(programEntries('/usr/bin/sqlite3', '/usr/bin/redis-server', redis));
  await writeImageArchive(archive, [{ ...image, name: 'localhost/databases:1', layers: [...image.layers, programs] }]);
  await server.ready();
  writeFileSync(passwordFile, 'password\n');
  await host.sh('flotilla image load "$1"', archive);
  await host.sh(
    'flotilla backup schedule --interval 0 --repository "$1" --password-file "$2"',
    repository,
    passwordFile,
  );
  makeRepositoryKeyCheap(repository, 'password');

  for (const [name, { serve, ready, fill, write, check }] of Object.entries(databases)) {
    await t.test(name, async (t) => {
      const kubectl = `kubectl --kubeconfig ${stateDirectory}/kubeconfig`;
      const inPod = (script: string) => host.sh(`${kubectl} exec ${name}-0 -- sh -ec "$1"`, script);
      const untilReady = () => eventually(`${name} is ready`, () => inPod(ready).then(() => true));
      const items = [claimManifest(name), statefulSet(name, serve)];
      await host.sh(
        `printf %s "$1" | ${kubectl} create -f -`,
        JSON.stringify({ apiVersion: 'v1', kind: 'List', items }),
      );
      await untilReady();
      await inPod(fill);
      await inPod(`setsid sh -c "$(cat <<'END'\n${write}\nEND\n)" </dev/null >/dev/null 2>&1 &`);
      await eventually('the writer has begun', async () => (await inPod(check)) === 'sound');
      t.hasStrict(await host.flotilla('backup', 'now'), { code: 0 });
      t.equal(await inPod(check), 'sound', 'the database goes on');
      await host.sh(`flotilla volume restore ${name} --replace`);
      await untilReady();
      t.equal(await inPod(check), 'sound');
      await host.sh(`${kubectl} delete statefulset,pvc ${name}`);
    });
  }
});
