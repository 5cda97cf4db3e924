/** Tests which data a Compose project keeps and which it loses, with a real PostgreSQL and a real Redis. */
import { execFileSync } from 'node:child_process';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { type Cluster, runCommand } from '../../support/cluster.ts';
import { kubectlOutput } from '../../support/objects.ts';
import { missingTools } from '../../support/tools.ts';
import { postgresImage, postgresImageName, postgresMissing } from '../workloads/postgres.ts';
import { programEntries } from '../workloads/program-entries.ts';
import { loadImages, openProject } from './project.ts';

/** The value of tap's `skip` option for `testData`: the missing tools, or false. */
export const dataToolsMissing = postgresMissing || missingTools('newuidmap', 'redis-server');

/** Runs the data retention tests for Redis and PostgreSQL. It restarts the cluster along the way. */
export async function testData(t: Test, cluster: Cluster): Promise<void> {
  const entries = [...busyboxEntries(), ...programEntries('/usr/bin/redis-server'), { name: 'data/' }];
  const config = { Env: ['PATH=/bin:/usr/bin'], WorkingDir: '/data', Volumes: { '/data': {} } };
  await loadImages(cluster, [await postgresImage(), { name: 'redis:7', layers: [await packTar(entries)], config }]);
  await t.test("compose keeps Redis's data across a process restart and Ctrl-C, and deletes it with down -v", (t) =>
    testRedis(t, cluster),
  );
  await t.test("volumes_from shares an image's VOLUME and an anonymous volume", (t) => testVolumesFrom(t, cluster));
  await t.test(
    "compose keeps PostgreSQL's anonymous volumes across restarts and updates, and keeps volumes replaced by --renew-anon-volumes until they are pruned",
    (t) => testPostgres(t, cluster),
  );
}

/** Returns the paths of the files with this name anywhere in the cluster's state directory, outside the trash. */
function findFiles({ state }: Cluster, name: string): string {
  const script = 'find "$1" -name ".trash_*" -prune -o -name "$2" -print 2>/dev/null; true';
  return execFileSync('sh', ['-c', script, 'sh', state, name], { encoding: 'utf8' });
}

async function testRedis(t: Test, cluster: Cluster): Promise<void> {
  const port = await reservePort();
  const project = openProject(cluster, 'cache');
  project.write({
    'compose.yaml': `
services:
  kv:
    image: redis:7
    command: [redis-server, --appendonly, "yes", --protected-mode, "no"]
    restart: always
    ports: ["${port}:6379"]
  client:
    image: redis:7
    command: sh -c 'trap "sleep 2; echo finished > /farewell; exit" TERM; echo waiting; sleep 1000 & wait'
    stop_grace_period: 5m
    depends_on: [kv]`,
  });
  const redis = (...args: string[]) => runCommand('redis-cli', ['-p', String(port), ...args], {});
  /**
   * Reads the key `k`, retrying until Redis answers, and returns that first answer. A second request could fail: after
   * a restart, the port may answer once before the proxy learns that the pod was not ready.
   */
  async function readKey(): Promise<string> {
    let answer = '';
    await until('Redis answers', async () => {
      answer = (await redis('get', 'k')).stdout;
      return answer !== '' && !answer.startsWith('LOADING');
    });
    return answer;
  }
  const up = project.attach(t, 'up');
  await up.untilPrinted(/\| waiting/);
  await readKey();
  await redis('set', 'k', 'v');
  await project.output('exec kv sh -c', 'echo edited > /note');

  await redis('shutdown');
  await up.untilPrinted(/ready to exit[^]*Ready to accept connections/);
  t.equal(await readKey(), 'v\n', "a restart of the process keeps the image's VOLUME");

  t.equal(await up.interrupt(), 130);
  await up.untilPrinted(/client +Stopped[^]*kv +Stopping[^]*kv +Stopped/);
  t.match(await project.output('ps -a'), /client .* Exited[^]*kv .* Exited/, 'Ctrl-C stops the services');
  await project.output('up -d');
  t.equal(await readKey(), 'v\n', 'and keeps the volume');
  t.equal(await project.output('exec kv cat /note'), 'edited\n', 'both keep the other files');
  t.equal(await project.output('exec client cat /farewell'), 'finished\n', 'a service has its grace period');

  t.match((await project.run('down -v')).stderr, /Volume kv-1-\w+ +Removed/);
  await until('down -v has deleted the volume', () => findFiles(cluster, 'appendonlydir'), { equals: '' });
  await until('the other files are gone too', () => findFiles(cluster, 'farewell'), { equals: '' });
}

async function testVolumesFrom(t: Test, cluster: Cluster): Promise<void> {
  const project = openProject(cluster, 'from');
  project.write({
    'compose.yaml': `
services:
  owner: {image: "redis:7", command: sleep 1000, stop_grace_period: 0s, volumes: [/extra]}
  reader: {image: "redis:7", command: sleep 1000, stop_grace_period: 0s, volumes_from: ["owner:ro"]}`,
  });
  await project.output('up --wait');
  await project.output('exec owner sh -c', 'echo a > /data/a; echo b > /extra/b');
  t.equal(await project.output('exec reader cat /data/a /extra/b'), 'a\nb\n');
  t.match(await project.run('exec reader touch /data/c'), { stderr: 'Read-only' });
  t.equal(await project.output('run --rm reader cat /data/a'), 'a\n');
  await project.output('up --wait --force-recreate');
  t.equal(await project.output('exec reader cat /data/a'), 'a\n', 'recreated services keep the volume');
  await project.output('down -v');
}

async function testPostgres(t: Test, cluster: Cluster): Promise<void> {
  const project = openProject(cluster, 'anon');
  const writeFile = (zone: string): void =>
    project.write({
      'compose.yaml': `
services:
  db:
    image: ${postgresImageName}
    environment: {TZ: ${zone}}
    healthcheck: {test: pg_isready, interval: 1s, timeout: 30s, start_period: 5m}
    volumes: [/data]`,
    });
  const inDb = (script: string): Promise<string> => project.output('exec -T db sh -c', script);
  const survivors = async (): Promise<string[]> => {
    const script = `until pg_isready -q; do sleep 0.2; done
      psql -Atc 'select * from t' 2>/dev/null; cat /data/precious /in-layer 2>/dev/null; true`;
    return (await inDb(script)).split('\n').filter(Boolean);
  };
  const everything = ['row', 'anonymous', 'layer'];
  writeFile('UTC');
  await project.output('up --wait');
  await inDb(`psql -c "create table t as select 'row' x" && echo anonymous > /data/precious && echo layer > /in-layer`);

  await project.output('stop');
  t.equal(await kubectlOutput(cluster, 'get', 'pods', '-n', 'anon', '-o', 'name'), '', 'stop waits for the pods');
  await project.output('start');
  t.same(await survivors(), everything, 'stop and start keep everything');

  await project.output('restart');
  t.same(await survivors(), everything, 'so does restart');

  await cluster.stop();
  await cluster.start();
  // Wait until the phase of the StackService (the object for one Compose service) reflects the restart, because `up`
  // acts on that phase. A change in the pod's phase passes through two controllers before it shows there.
  const phase = ['get', '-n', 'anon', 'stackservice/db', '-o', 'jsonpath={.status.phase}'];
  const isSettled = async () =>
    /Completed|Failed/.test((await cluster.kubectl(...phase)).stdout) || (await project.run('exec db true')).code === 0;
  await until("the service's status is no longer that from before the restart", isSettled);
  await project.output('up --wait');
  t.same(await survivors(), everything, 'and so does a restart of the cluster');

  writeFile('Europe/Paris');
  await project.output('up --wait');
  t.same(await survivors(), ['row', 'anonymous'], 'a changed variable keeps both volumes, and ends the other files');
  await until('the old writable layer is removed', () => findFiles(cluster, 'in-layer'), { equals: '' });

  t.match((await project.run('up --wait --renew-anon-volumes')).stderr, /2 anonymous volumes are kept/);
  t.same(await survivors(), [], '--renew-anon-volumes starts empty');
  await project.output('down -v');
  t.match(await project.output('volumes'), /^CLAIM.*\n(db-1-\w+ +db:\S*\/data +dangling .*\n){2}$/);
  t.not(findFiles(cluster, 'precious'), '', 'neither that nor down -v deletes a dangling volume');
  await project.output('volumes --prune');
  await until('volumes --prune has deleted it', () => findFiles(cluster, 'precious'), { equals: '' });
}
