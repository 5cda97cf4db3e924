/**
 * Tests the real `flotilla image` command together with external tools: archives written by umoci and skopeo, and a
 * private registry.
 */
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import {
  copyImage,
  openPrivateRegistry,
  temporaryDirectory,
  withImageTools,
} from '@flotilla/oci/test/support/image-bench';
import t from 'tap';

const flotilla = fileURLToPath(new URL('../../bin/flotilla.js', import.meta.url));

const hasTools = ['umoci', 'skopeo'].every((name) => existsSync(`/usr/bin/${name}`)) || process.env['CI'] === 'true';

t.test(
  'flotilla image loads an OCI archive written by skopeo, and lists, removes and prunes its image',
  { skip: !hasTools && 'needs umoci, skopeo' },
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-image-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const [layout, archive] = [join(directory, 'layout'), join(directory, 'image.tar')];
    execFileSync('umoci', ['init', '--layout', layout]);
    execFileSync('umoci', ['new', '--image', `${layout}:empty`]);
    execFileSync('skopeo', ['copy', '-q', '--insecure-policy', `oci:${layout}:empty`, `oci-archive:${archive}:app:1`]);
    const run = async (...words: readonly string[]): Promise<string> => {
      const args = [flotilla, 'image', ...words, '--image-dir', join(directory, 'images')];
      return (await promisify(execFile)(process.execPath, args)).stdout;
    };
    t.equal(await run('load', archive), 'loaded docker.io/library/app:1\n');
    t.match(await run('ls'), /^IMAGE .*\ndocker\.io\/library\/app:1 +[0-9a-f]{12} +0\.0 MB +no\n$/);
    await t.rejects(run('rm', 'app:1', 'absent'), { code: 1, stderr: /no image absent/ });
    t.match(await run('ls'), /app:1/, 'it removed none');
    t.equal(await run('rm', 'app:1'), 'removed app:1\n');
    t.notMatch(await run('ls'), /app/);
    await run('load', archive);
    t.notMatch(await run('prune'), /removed/);
    t.match(await run('prune', '--all', '--yes'), 'removed docker.io/library/app:1');
  },
);

t.test('flotilla image pull exits with 130 when it is interrupted', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const image = `127.0.0.1:${(server.address() as AddressInfo).port}/app`;
  const args = [flotilla, 'image', 'pull', image, '--image-dir', temporaryDirectory(t)];
  const pulling = promisify(execFile)(process.execPath, args);
  server.on('connection', (socket) => {
    socket.resume().on('error', () => socket.destroy());
    pulling.child.kill('SIGINT');
  });
  await t.rejects(pulling, { code: 130 });
});

t.test(
  'flotilla image builds, tags and saves an image, loads it from a pipe, and pushes it to a private registry',
  withImageTools,
  async (t) => {
    const directory = temporaryDirectory(t);
    const { image: base, secret } = await openPrivateRegistry(t);
    const remote = base.replace('web:1', 'built:1');
    writeFileSync(join(directory, 'config.json'), Buffer.from(secret.data?.['.dockerconfigjson'] ?? '', 'base64'));
    writeFileSync(join(directory, 'Dockerfile'), `FROM ${base}\nARG NAME\nCOPY Dockerfile /$NAME`);
    const sh = async (script: string, more = {}): Promise<string> => {
      const image = `image() { store=$1; shift; "${process.execPath}" "${flotilla}" image "$@" --image-dir $store; }`;
      const options = { cwd: directory, env: { ...process.env, DOCKER_CONFIG: directory, NAME: 'name', ...more } };
      return (await promisify(execFile)('sh', ['-ec', `${image}; ${script}`], options)).stdout;
    };
    const id = /writing image (sha256:\w+)/.exec(
      await sh('image a build -t app --build-arg NAME --label a=b=c .'),
    )?.[1];
    const loaded = await sh(`image a tag app ${remote}; image a save app ${remote} | image b load -`);
    t.equal(loaded, `tagged ${remote}\nloaded docker.io/library/app:latest\nloaded ${remote}\n`);
    await t.rejects(sh(`image b push ${remote}`, { DOCKER_CONFIG: '/nonexistent' }), {
      code: 1,
      stderr: /push access denied/,
    });
    t.match(await sh(`image b push ${remote}`), /^(?:\w{12}: pushed\n){3}pushed .*: sha256:\w{64}\n$/);
    const login = ['--src-tls-verify=false', '--src-creds=alice:open sesame'];
    await copyImage(`docker://${remote}`, `dir:${directory}/pulled`, ...login);
    const { config, layers } = JSON.parse(await sh('cat pulled/manifest.json')) as Record<string, unknown>;
    t.match({ config, layers }, { config: { digest: id }, layers: [{ mediaType: /gzip$/ }, { mediaType: /gzip$/ }] });
    t.match(await sh(`cat pulled/${id?.slice('sha256:'.length)}`), '"Labels":{"a":"b=c"}');
  },
);
