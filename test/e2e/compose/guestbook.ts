/**
 * Runs `examples/compose` unchanged. Stand-ins that are built from this machine's programs replace the official images.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, realpathSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { serviceLabel } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type LayerEntry, type RawImage, busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { programPath } from '../../support/programs.ts';
import type { Cluster } from '../../support/cluster.ts';
import { kubectlOutput, tryFetchText } from '../../support/objects.ts';
import { filesBelow, postgresEntries, programEntries } from '../workloads/program-entries.ts';
import { loadImages, openProject } from './project.ts';

const example = fileURLToPath(new URL('../../../examples/compose', import.meta.url));

const copied = (directory: string, to: string): LayerEntry[] =>
  filesBelow(directory).map((path) => ({ name: join(to, relative(directory, path)), text: readFileSync(path) }));

const script = (name: string, text: string): LayerEntry => ({
  name,
  text: `#!/bin/sh\nset -e\n${text}\n`,
  mode: 0o755,
});

async function standIn(name: string, entries: readonly LayerEntry[], config: object): Promise<RawImage> {
  const users = { root: 0, postgres: 999, node: 1000, nobody: 65_534, nogroup: 65_534 };
  const lines = (line: (user: string, id: number) => string) =>
    Object.entries(users)
      .map((one) => line(...one))
      .join('');
  const base = [
    ...busyboxEntries(),
    { name: 'tmp/', mode: 0o1777 },
    { name: 'etc/passwd', text: lines((user, id) => `${user}:x:${id}:${id}::/tmp:/bin/sh\n`) },
    { name: 'etc/group', text: lines((user, id) => `${user}:x:${id}:\n`) },
  ];
  return { name, layers: [await packTar(base), await packTar(entries)], config };
}

function standIns(): Promise<RawImage[]> {
  const postgres = postgresEntries('pg_isready');
  // Use the `node` from PATH, because the Node.js binary that runs this test may not have npm installed next to it.
  const node = realpathSync(execFileSync('which', ['node'], { encoding: 'utf8' }).trim());
  const redis = join(programPath('redis'), 'bin/redis-server');
  const data = '/var/lib/postgresql/data';
  return Promise.all([
    standIn(
      'nginx:1.28',
      [...programEntries('/usr/sbin/nginx'), ...['run/', 'var/lib/nginx/', 'var/log/nginx/'].map((name) => ({ name }))],
      { Cmd: ['/usr/sbin/nginx', '-g', 'daemon off;'] },
    ),
    standIn('redis:8', programEntries(redis), { Cmd: [redis, '--protected-mode', 'no'], WorkingDir: '/tmp' }),
    standIn(
      'postgres:17',
      [
        ...postgres.entries,
        // As in the official image, a new volume inherits its owner and mode from this directory.
        { name: `${data.slice(1)}/`, uid: 999, gid: 999, mode: 0o700 },
        script(
          'entrypoint',
          `[ -e ${data}/PG_VERSION ] || {
            initdb -D ${data} --pwfile="$POSTGRES_PASSWORD_FILE"
            echo 'host all all all scram-sha-256' >> ${data}/pg_hba.conf
          }
          exec postgres -D ${data} -k /tmp -h '*'`,
        ),
      ],
      { Entrypoint: ['/entrypoint'], User: 'postgres', Env: [`PATH=/bin:${postgres.bin}`], StopSignal: 'SIGINT' },
    ),
    standIn(
      'node:22',
      [
        ...programEntries(node),
        ...copied(join(dirname(node), '../lib/node_modules/npm'), 'npm'),
        script('bin/npm', 'exec node /npm/bin/npm-cli.js "$@"'),
        // Tests cannot reach an npm registry, so the packages are preinstalled where `npm install` finds them.
        ...copied(join(programPath('guestbook-packages'), 'node_modules'), 'app/node_modules'),
      ],
      { Env: [`PATH=/bin:${dirname(node)}`, 'npm_config_offline=true'] },
    ),
  ]);
}

export async function testGuestbook(t: Test, cluster: Cluster): Promise<void> {
  await loadImages(cluster, await standIns());
  const port = await reservePort();
  const project = openProject(cluster, 'guestbook', { PORT: String(port) });
  project.write(
    Object.fromEntries(filesBelow(example).map((path) => [relative(example, path), readFileSync(path, 'utf8')])),
  );
  const url = `http://127.0.0.1:${port}/`;
  async function up(): Promise<void> {
    const { code, stderr } = await project.run('up --wait');
    t.equal(code, 0, 'up succeeds', { stderr });
    t.notMatch(stderr, /warning/, 'all its keys are honored');
    await until('nginx answers', () => tryFetchText(url), { includes: 'entries' });
  }

  await up();
  const posted = await fetch(url, { method: 'POST', body: 'hello' });
  t.match(posted.headers.get('server'), /^nginx/);
  t.match(await posted.json(), { entries: ['hello'], visits: Number });
  t.match(await project.output('logs migrate'), /^migrate-1 +\| migrated$/m);

  const proxy = await project.output('ps -q proxy');
  await kubectlOutput(cluster, 'delete', 'pod', '-n', 'guestbook', '-l', `${serviceLabel}=web`);
  await until('nginx reaches the pod that replaces a lost one', () => tryFetchText(url), { includes: 'hello' });
  t.equal(await project.output('ps -q proxy'), proxy);

  await project.output('down');
  await up();
  t.match(await tryFetchText(url), '"entries":["hello"]', 'the data survives down and up');

  await project.output('down -v');
  await up();
  t.match(await tryFetchText(url), '"entries":[]', 'but not down -v');
  await project.output('down -v');
}
