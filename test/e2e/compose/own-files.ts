/**
 * Tests the ownership of the user's own files in bind mounts and in volumes of the same project, and the
 * `flotilla files` command. The user who runs the cluster must have subordinate ids.
 */
import { chmodSync, existsSync, mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';
import { type Cluster, flotillaCommand, runCommand } from '../../support/cluster.ts';
import { kubectlOutput } from '../../support/objects.ts';
import { type TestProject, loadImages, openProject } from './project.ts';

/**
 * Returns a container command that runs a script, writes its output to `/out/NAME`, and then sleeps. The file appears
 * only when it is complete.
 */
const report = (name: string, script: string): string =>
  JSON.stringify([
    'sh',
    '-c',
    `(${script}) > /out/.${name} 2>&1; busybox mv /out/.${name} /out/${name}; exec sleep 3600`,
  ]);

async function openOwnFiles(cluster: Cluster, name: string) {
  const { uid, gid } = statSync(cluster.directory);
  const accounts = `root:x:0:0::/:/bin/sh\nme:x:${uid}:${gid}::/:/bin/sh\ndb:x:999:999::/:/bin/sh\n`;
  const layer = await packTar([
    ...busyboxEntries(),
    { name: 'etc/passwd', text: accounts },
    { name: 'etc/group', text: `root:x:0:\nme:x:${gid}:\ndb:x:999:\n` },
    { name: 'app/', uid, gid },
  ]);
  const image = (tag: string, more = {}) => ({
    name: `own:${tag}`,
    layers: [layer],
    config: { Env: ['PATH=/bin'], ...more },
  });
  await loadImages(cluster, [image('root'), image('me', { User: 'me' })]);
  const project = openProject(cluster, name);
  const options = { cwd: project.directory, env: { ...process.env, HOME: cluster.directory }, uid, gid };
  const files = (line: string) => runCommand(process.execPath, [flotillaCommand, 'files', ...line.split(' ')], options);
  const ownerOf = (path: string): string => {
    const stats = statSync(join(project.directory, path));
    return `${stats.uid}:${stats.gid}`;
  };
  return { project, files, ownerOf, uid, me: `${uid}:${gid}` };
}

async function untilWritten({ directory }: TestProject, ...paths: readonly string[]): Promise<void> {
  for (const path of paths) await until(`${path} exists`, () => existsSync(join(directory, path)));
}

const read = async ({ directory }: TestProject, name: string): Promise<string> =>
  (await runCommand('cat', [join(directory, 'out', name)], {})).stdout;

export async function testOwnFiles(t: Test, cluster: Cluster): Promise<void> {
  const { project, files, ownerOf, uid, me } = await openOwnFiles(cluster, 'own');
  const common = 'stop_grace_period: 1s';
  project.write({
    'data/notes': 'mine',
    'compose.yaml': `
services:
  user: {image: "own:root", user: "${me}", ${common}, volumes: [./out:/out],
    command: ${report('user', 'stat -c %u:%g / /bin/busybox /app /out; touch /app/x; touch /etc/passwd')}}
  image: {image: "own:me", ${common}, volumes: [./out:/out], command: ${report('image', 'id -u')}}
  puid: {image: "own:root", environment: {PUID: "${uid}"}, ${common}, volumes: [./out:/out],
    command: ${report('puid', 'busybox chown me:me /out; su me -c "touch /out/of-puid"; busybox ping -c1 127.0.0.1 >/dev/null')}}
  db: {image: "own:root", ${common}, volumes: [./out:/out, ./data:/data],
    command: ${report('db', 'busybox mkdir -m 700 /data/base; touch /data/base/1; busybox ln -s ../../keep /data/base/link; busybox chown -hR db:db /data/base; busybox chown db /data')}}`,
    'keep/file': 'mine',
  });
  await project.output('up -d');
  await untilWritten(project, 'out/user', 'out/image', 'out/puid', 'out/db');
  t.equal(
    await read(project, 'user'),
    `0:0\n0:0\n${me}\n${me}\ntouch: /etc/passwd: Permission denied\n`,
    "the image has its own owners, and the bind mount is the user's",
  );
  t.strictSame([await read(project, 'image'), await read(project, 'puid')], [`${uid}\n`, '']);
  await project.output('exec -T user touch /out/of-exec');
  for (const name of ['user', 'image', 'of-puid', 'of-exec', 'db']) t.equal(ownerOf(`out/${name}`), me, name);
  await project.output('down');

  symlinkSync('data', join(project.directory, 'link'));
  t.match((await files('rm --yes link/base')).stderr, 'leads through a symlink');
  t.match(
    (await files('rm data')).stderr,
    'this would remove 4 files in data, which no container should be using: confirm with --yes',
  );
  t.equal((await files('rm --yes .')).code, 0);
  t.strictSame(
    [readdirSync(join(project.directory, 'data')), ownerOf('data'), readdirSync(join(project.directory, 'keep'))],
    [['notes'], me, ['file']],
    "only the database's files are removed",
  );
}

/**
 * Tests that existing files stay usable once a service runs with the host user's ids mapped to the same ids in its
 * container. A volume and a bind-mounted directory are first written by containers without that mapping.
 */
export async function testExistingFiles(t: Test, cluster: Cluster): Promise<void> {
  const { project, files, ownerOf, uid, me } = await openOwnFiles(cluster, 'existing');
  const service = (settings: string): string =>
    `{image: "own:root", stop_grace_period: 1s, command: [sleep, "3600"], ${settings}}`;
  const write = (services: Readonly<Record<string, string>>): void => {
    const lines = Object.entries(services).map(([name, settings]) => `  ${name}: ${service(settings)}\n`);
    project.write({ 'compose.yaml': `volumes: {v: {}}\nservices:\n${lines.join('')}` });
  };
  const inService = (name: string, script: string) => project.output(`exec -T ${name} sh -c`, script);
  const worker = `user: "${me}", volumes: [v:/v]`;
  write({ web: worker, worker, admin: 'volumes: [v:/v, ./config:/config]' });
  await project.output('up --wait');
  await inService('web', 'umask 077; echo old > /v/mine');
  await inService(
    'admin',
    'touch /v/root /v/db /config/old; busybox chown db:db /v/db; busybox chown -R me:me /config',
  );

  const legacy = `environment: {PUID: "${uid}"}, volumes: [./config:/config]`;
  write({ web: `user: "${me}", volumes: [v:/v, ./out:/out]`, worker, legacy });
  await project.output('up --wait --remove-orphans');
  const owners = `${me}\n0:0\n999:999\n`;
  for (const name of ['web', 'worker'])
    t.equal(await inService(name, 'echo new >> /v/mine; stat -c %u:%g /v/mine /v/root /v/db'), owners, name);
  await inService('web', 'touch /out/file');
  t.equal(ownerOf('out/file'), me);
  const archive = join(cluster.directory, 'v.tar');
  t.equal((await cluster.flotilla('volume', 'export', 'v', '-n', 'existing', '-o', archive)).code, 0);
  const { stdout: listing } = await runCommand('tar', ['--numeric-owner', '-tvf', archive], {});
  t.match(listing, new RegExp(`999/999 .*db\n.* ${me.replace(':', '/')} .*mine\n.* 0/0 .*root\n`), 'so has an export');

  t.equal(await inService('legacy', 'su me -c "echo new >> /config/old"; cat /config/old'), 'new\n');
  const advice = `flotilla files chown --from ${uid} ${project.directory}/config`;
  await until('an event says how to take the files over', async () =>
    (await kubectlOutput(cluster, 'events', '-n', 'existing')).includes(advice),
  );
  await project.output('stop legacy');
  t.equal((await files(`chown --yes --from ${uid} config`)).stdout, 'config: you now own 2 files more\n');
  await project.output('start legacy');
  await inService('legacy', 'su me -c "echo again >> /config/old; touch /config/new"');
  t.strictSame([ownerOf('config/old'), ownerOf('config/new')], [me, me]);

  write({ web: worker, admin: 'volumes: [v:/v]' });
  await project.output('up --wait --remove-orphans');
  t.equal(await inService('web', 'cat /v/mine'), 'old\nnew\nnew\n', 'the volume outlives the bind mount');
  t.equal(await inService('admin', 'stat -c %u:%g /v/mine /v/root /v/db'), owners);
  await project.output('down -v');

  await t.test(
    "flotilla files rm keeps files owned by the host's root user, and refuses to remove the cluster's state directory or the home directory",
    { skip: process.getuid?.() !== 0 && 'needs root' },
    async (t) => {
      const directory = join(project.directory, 'shared');
      mkdirSync(directory);
      chmodSync(directory, 0o777);
      writeFileSync(join(directory, 'of-root'), '');
      symlinkSync('of-root', join(directory, 'link'));
      t.equal(
        (await files('rm --yes shared')).stdout,
        'shared: removed 0 files, and kept 3 of yours or of other users\n',
      );
      t.match((await files(`rm --yes ${cluster.state}`)).stderr, 'belongs to the volumes and images');
      t.match((await files('rm --yes ..')).stderr, 'contains your home directory');
    },
  );
}
