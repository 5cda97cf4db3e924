/**
 * Tests the sandbox runtime, run as root, with the kinds of malicious images that have let other runtimes access host
 * files or gain privileges.
 */
import { lstatSync, mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { systemClock } from '@flotilla/base';
import type { ContainerConfig } from '@flotilla/cri';
import { openImageLibrary } from '@flotilla/oci';
import {
  type LayerEntry,
  busyboxEntries,
  packTar,
  withImageTools,
  writeImageArchive,
} from '@flotilla/oci/test/support/image-bench';
import { isRoot } from './support/other-users.ts';
import { containerConfig, createContainer, logTexts, sandboxConfig } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed } from './support/sandbox-bench.ts';

const skip = whereAllowed.skip || withImageTools.skip || (!isRoot && 'needs root');

await t.test('the sandbox runtime withstands malicious images', { skip }, async (t) => {
  const bench = await openSandboxBench();
  t.teardown(() => bench.close());
  const { containers } = bench.node;
  const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(bench) });
  const library = openImageLibrary({ directory: join(bench.directory, 'images'), clock: systemClock });
  const base = await packTar(busyboxEntries());
  let count = 0;

  /** Loads an image that consists of BusyBox plus one layer with the given entries, and returns the image's name. */
  async function load(entries: readonly LayerEntry[], config: object = {}): Promise<string> {
    const [name, archive] = [`image-${count++}:1`, join(bench.directory, 'image.tar')];
    await writeImageArchive(archive, [{ name, layers: [base, await packTar(entries)], config }]);
    await library.load(archive);
    return name;
  }

  async function run(image: string, script: string, more: Partial<ContainerConfig> = {}): Promise<string[]> {
    const name = `container-${count++}`;
    const own = { metadata: { name, attempt: 0 }, image: { image }, log_path: `${name}/0.log`, ...more };
    const container = {
      container_id: await createContainer(containers, pod, containerConfig(['sh', '-c', script], own)),
    };
    await containers.startContainer(container);
    await until(async () => (await containers.containerStatus(container)).status.state, { equals: 'CONTAINER_EXITED' });
    return logTexts(join(bench.logDirectory, 'pod', own.log_path));
  }

  const outside = join(bench.directory, 'outside');
  const precious = join(outside, 'precious');
  mkdirSync(outside, { mode: 0o700 });
  writeFileSync(precious, 'kept', { mode: 0o600 });
  const describeOutside = () => [
    readdirSync(outside),
    readFileSync(precious, 'utf8'),
    ...[outside, precious].map((path) => statSync(path)).map(({ mode, uid, nlink }) => ({ mode, uid, nlink })),
  ];
  const untouched = describeOutside();
  const link = (name: string, linkname: string): LayerEntry => ({ name, type: 'symlink', linkname });

  await t.test(
    'symlinks and hard links in an image layer cannot change the content, mode or owner of a host file',
    async (t) => {
      const open = { mode: 0o777, uid: 7 };
      const layers: Readonly<Record<string, readonly LayerEntry[]>> = {
        'a hard link to a symlink': [link('a', precious), { name: 'b', type: 'link', linkname: 'a', ...open }],
        'a hard link to the machine': [{ name: 'b', type: 'link', linkname: precious, ...open }],
        'a hard link through a symlink': [
          link('a', outside),
          { name: 'b', type: 'link', linkname: 'a/precious', ...open },
        ],
        'a file over a symlink': [link('a', precious), { name: 'a', text: 'changed', ...open }],
        'a directory over a symlink': [link('a', outside), { name: 'a/', ...open }],
        'a directory that becomes a symlink': [
          { name: 'a/', ...open },
          { name: 'a/x' },
          link('a', outside),
          { name: 'a/precious', text: 'changed' },
        ],
      };
      for (const [name, entries] of Object.entries(layers)) {
        const outcome = await run(await load(entries), 'echo ran').catch(String);
        t.match(String(outcome), /^ran$|a layer can't be unpacked/, name);
        t.same(describeOutside(), untouched, name);
      }
    },
  );

  await t.test(
    'an image whose /dev or /sys is a symlink fails to start, and creates no file on the host',
    async (t) => {
      for (const name of ['dev', 'sys'])
        await t.rejects(run(await load([link(name, outside)]), 'true'), /must not be a symlink/);
      t.same(describeOutside(), untouched);
    },
  );

  await t.test("an image's VOLUME cannot expose host files or hide /proc", async (t) => {
    const paths = [`/${'../'.repeat(20)}${outside}`, '/link', '/proc'];
    const entries = [link('link', outside), { name: 'proc/self/status', text: 'forged' }];
    const image = await load(entries, { Volumes: Object.fromEntries(paths.map((path) => [path, {}])) });
    t.same(await run(image, `ls -A "${outside}"; stat -f -c %T /proc`), ['proc']);
    t.same(describeOutside(), untouched);
  });

  await t.test('an image user or group ID that overflows 32 bits is rejected instead of becoming root', async (t) => {
    for (const User of ['4294967296', '4294967295', '1000:4294967296'])
      await t.rejects(run(await load([], { User }), 'id'), /is not a valid user or group id/, User);
  });

  await t.test(
    "every container of an image runs as the image's user, with the primary group also as a supplementary group",
    async (t) => {
      const image = await load([], { User: '101:102' });
      for (const start of ['first', 'second']) t.same(await run(image, 'id'), ['uid=101 gid=102 groups=102'], start);
    },
  );

  await t.test('environment variables do not leak between containers whose images have the same layers', async (t) => {
    const [first, second] = [await load([], { Env: ['OWN=first'] }), await load([], { Env: ['OWN=second'] })];
    t.same(await run(first, 'echo $OWN $GIVEN', { envs: [{ key: 'GIVEN', value: 'secret' }] }), ['first secret']);
    t.same(await run(first, 'echo $OWN $GIVEN'), ['first']);
    t.same(await run(second, 'echo $OWN $GIVEN'), ['second']);
  });

  await t.test('other users of the host cannot reach setuid programs from an image or a container', async (t) => {
    const image = await load([{ name: 'setuid-brought', mode: 0o4755 }]);
    await run(image, 'touch /setuid-made && busybox chmod 4755 /setuid-made');
    const paths = readdirSync(bench.directory, { recursive: true, withFileTypes: true })
      .filter(({ name }) => name.startsWith('setuid-'))
      .map(({ parentPath, name }) => join(parentPath, name));
    t.ok(paths.length >= 2, 'both programs are on disk');
    const isClosed = (path: string): boolean =>
      path !== bench.directory && ((lstatSync(path).mode & 0o011) === 0 || isClosed(dirname(path)));
    for (const path of paths) t.ok(isClosed(dirname(path)), path);
  });
});
