/**
 * Tests the unpacking of image layers in the sandbox runtime: it produces the same files as containerd, survives a
 * power loss, and repairs damaged layers.
 */
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statfsSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { systemClock } from '@flotilla/base';
import { sized } from '@flotilla/base/test/support/test-run';
import type { NodeRuntime } from '@flotilla/cri';
import { openImageLibrary } from '@flotilla/oci';
import { busyboxEntries, packTar, temporaryDirectory, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import { serveImage } from '@flotilla/oci/test/support/memory-registry';
import { startContainerd, withContainerd } from './support/containerd-bench.ts';
import { oddImages } from './support/odd-images.ts';
import { containerConfig, logTexts, sandboxConfig } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed } from './support/sandbox-bench.ts';

const asRoot = { skip: whereAllowed.skip || withContainerd.skip };

/** Starts a pod. Returns a function that runs a script in a new container of it, and resolves to its output. */
async function openPod({ containers }: NodeRuntime, logDirectory: string) {
  const pod = sandboxConfig({ logDirectory });
  mkdirSync(join(pod.log_directory, 'main'), { recursive: true });
  const { pod_sandbox_id: podId } = await containers.runPodSandbox({ config: pod });
  let attempts = 0;
  return async (image: string, script: string): Promise<string[]> => {
    const attempt = attempts++;
    const own = { metadata: { name: 'main', attempt }, image: { image }, log_path: `main/${attempt}.log` };
    const config = containerConfig(['/bin/sh', '-c', `exec 2>&1; ${script}; echo end`], own);
    const container = await containers.createContainer({ pod_sandbox_id: podId, config, sandbox_config: pod });
    await containers.startContainer(container);
    await until(async () => (await containers.containerStatus(container)).status.state, { equals: 'CONTAINER_EXITED' });
    return logTexts(join(pod.log_directory, own.log_path));
  };
}

const load = (directory: string, archive: string) =>
  openImageLibrary({ directory: join(directory, 'images'), clock: systemClock }).load(archive);

await t.test(
  'unusual images start in the sandbox runtime, and have the same files as on containerd',
  asRoot,
  async (t) => {
    const [containerd, sandbox] = [await startContainerd(), await openSandboxBench()];
    const reference = await containerd.open();
    t.teardown(async () => {
      await sandbox.close();
      await reference.close();
      await containerd.close();
    });
    const directory = temporaryDirectory(t);
    const [images, archive] = [await oddImages(directory), join(directory, 'images.tar')];
    await writeImageArchive(archive, images);
    await load(sandbox.directory, archive);
    execFileSync('ctr', [
      '-a',
      containerd.endpoint.slice('unix://'.length),
      '-n',
      'k8s.io',
      'images',
      'import',
      archive,
    ]);
    const fromLoopback = async () => reference.images?.pullImage({ image: { image: '127.0.0.2:9/app:1' } });
    await t.rejects(fromLoopback, /127.0.0.2 is a loopback or link-local address/, 'containerd does not dial loopback');
    const [theirs, ours] = [await openPod(reference, directory), await openPod(sandbox.node, sandbox.logDirectory)];
    for (const { name, script } of images) {
      await until(async () => (await reference.images?.imageStatus({ image: { image: name } }))?.image);
      const expected = await theirs(name, script);
      t.equal(expected.at(-1), 'end', `${name} runs on containerd`);
      t.same(await ours(name, script).catch(String), expected, name);
    }
  },
);

async function smallArchive(directory: string): Promise<string> {
  const archive = join(directory, 'small.tar');
  const layers = [await packTar(busyboxEntries()), await packTar([{ name: 'greeting', text: 'hello\n' }])];
  await writeImageArchive(archive, [{ name: 'small:1', layers }]);
  return archive;
}

/** Returns the paths of the files in the image store below `directory` that match the pattern `ending`. */
function filesOf(directory: string, ending: RegExp): readonly string[] {
  const paths = readdirSync(join(directory, 'images'), { recursive: true, encoding: 'utf8' });
  return paths.filter((path) => ending.test(path)).map((path) => join(directory, 'images', path));
}

await t.test(
  'a damaged unpacked layer is unpacked again, and an image with a damaged blob is treated as absent',
  { skip: whereAllowed.skip },
  async (t) => {
    const sandbox = await openSandboxBench();
    t.teardown(() => sandbox.close());
    const archive = await smallArchive(sandbox.directory);
    await load(sandbox.directory, archive);
    const run = await openPod(sandbox.node, sandbox.logDirectory);
    const greet = () => run('small:1', 'cat /greeting');
    const damage = () => filesOf(sandbox.directory, /files\/greeting$/).forEach((file) => truncateSync(file));
    t.same(await greet(), ['hello', 'end']);
    damage();
    t.same(await greet(), ['hello', 'end']);
    damage();
    for (const blob of filesOf(sandbox.directory, /^blobs.*\w{64}$/)) {
      const text = readFileSync(blob, 'latin1');
      if (text.startsWith('greeting')) writeFileSync(blob, text.replace('hello', 'jello'), 'latin1');
    }
    await t.rejects(greet(), { message: /was damaged on disk/ });
    t.same(await sandbox.node.images?.listImages({}), { images: [] });
    await load(sandbox.directory, archive);
    t.same(await greet(), ['hello', 'end']);
  },
);

await t.test(
  "an image with very deep paths or a huge /etc/passwd does not exhaust the kubelet's memory",
  { skip: whereAllowed.skip },
  async (t) => {
    const sandbox = await openSandboxBench();
    t.teardown(() => sandbox.close());
    const archive = join(sandbox.directory, 'images.tar');
    const deep = Array.from({ length: 50 }, (_, top) => ({ name: `${top}/${'a/'.repeat(2000)}file` }));
    const accounts = ['passwd', 'group'].map((name) => ({ name: `etc/${name}`, text: ':\n'.repeat(8_000_000) }));
    await writeImageArchive(archive, [
      { name: 'deep:1', layers: [await packTar(deep)] },
      { name: 'accounts:1', layers: [await packTar(busyboxEntries()), await packTar(accounts)] },
    ]);
    await load(sandbox.directory, archive);
    const run = await openPod(sandbox.node, sandbox.logDirectory);
    await t.rejects(run('deep:1', 'true'), {
      message: /too many directories and symlinks, or their paths are too long/,
    });
    t.same(await run('accounts:1', 'true'), ['end']);
    reportMeasurement(t, 'peak memory with hostile images', process.resourceUsage().maxRSS / 1024);
  },
);

/**
 * Builds a layer with `count` empty files, a thousand per directory. It writes the tar headers directly, because
 * `packTar` would take minutes for a million files.
 */
async function manyFiles(count: number): Promise<Buffer> {
  const header = (await packTar([{ name: 'many/000/000' }])).subarray(0, 512);
  const checksum = Number.parseInt(header.toString('latin1', 148, 154), 8);
  const layer = Buffer.alloc(512 * count, header);
  for (let index = 0; index < count; index += 1) {
    const digits = String(index).padStart(6, '0');
    layer.write(`many/${digits.slice(0, 3)}/${digits.slice(3)}`, 512 * index);
    const sum = digits.split('').reduce((total, digit) => total + Number(digit), checksum);
    layer.write(sum.toString(8).padStart(6, '0'), 512 * index + 148);
  }
  return layer;
}

await t.test(
  'the sandbox runtime pulls and runs an image with a very large number of files',
  { skip: whereAllowed.skip },
  async (t) => {
    const count = sized({ small: 2000, full: 1_000_000 });
    const sandbox = await openSandboxBench();
    t.teardown(() => sandbox.close());
    const tars = [
      await packTar(busyboxEntries()),
      await manyFiles(count),
      await packTar([{ name: 'many/001/.wh..wh..opq' }]),
    ];
    const image = `${await serveImage(
      t,
      tars.map((tar) => ({ tar, gzip: true })),
    )}/many:1`;
    await sandbox.node.images?.pullImage({ image: { image } });
    const run = await openPod(sandbox.node, sandbox.logDirectory);
    t.same(await run(image, `ls /many/001; ls /many | busybox wc -l; ls /many/000/999`), [
      String(count / 1000),
      '/many/000/999',
      'end',
    ]);
  },
);

await t.test('an image pull that would fill the disk fails, and frees the space that it used', asRoot, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-full-'));
  const disk = join(directory, 'images');
  mkdirSync(disk);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=16m,nr_inodes=8000', 'tmpfs', disk]);
  const sandbox = await openSandboxBench({ directory });
  t.teardown(async () => {
    execFileSync('umount', ['--lazy', disk]);
    await sandbox.close();
    rmSync(directory, { recursive: true, force: true });
  });
  const zeros = (name: string, mebibytes: number) => packTar([{ name, text: Buffer.alloc(mebibytes << 20) }]);
  const bombs = {
    'large layers': [{ tar: await zeros('a', 9) }, { tar: await zeros('b', 9) }],
    'a small layer that unpacks to much': [{ tar: await zeros('a', 20), gzip: true as const }],
    'many files': [{ tar: await manyFiles(9000), gzip: true as const }],
  };
  for (const [name, layers] of Object.entries(bombs)) {
    const image = { image: `${await serveImage(t, layers)}/bomb:1` };
    await t.rejects(
      async () => sandbox.node.images?.pullImage({ image }),
      { message: /no space left for the image/ },
      name,
    );
    const { blocks, bfree } = statfsSync(disk);
    t.ok(blocks - bfree < 10, 'the space is free again');
  }
});

/**
 * A Perl script that simulates a power loss on an ext4 file system with the EXT4_IOC_SHUTDOWN ioctl. With flag 1, the
 * journal is committed but no data is flushed, which leaves unsynced files empty.
 */
const cutPower =
  'open my $disk, "<", $ARGV[0] or die; ioctl($disk, 0x8004587D, my $how = pack("L", $ARGV[1])) or die $!';

for (const how of ['1', '2']) {
  const skip = asRoot.skip || (!existsSync('/dev/loop-control') && 'needs loop devices');
  await t.test(
    `a stored image survives a power loss ${how === '1' ? 'after' : 'without'} a commit of the ext4 journal`,
    { skip },
    async (t) => {
      const directory = mkdtempSync(join(tmpdir(), 'flotilla-power-'));
      const [file, disk] = [join(directory, 'ext4'), join(directory, 'disk')];
      mkdirSync(disk);
      execFileSync('mkfs.ext4', ['-q', file, '32M'], { stdio: 'ignore' });
      // After the simulated power loss, the test mounts a copy of the disk image. The original cannot be mounted
      // afresh, because the mount namespaces of other tests would keep its file system alive.
      const mount = (source: string): void => void execFileSync('mount', ['-o', 'loop', source, disk]);
      const unmount = (): void => void execFileSync('umount', ['--lazy', disk]);
      mount(file);
      t.teardown(() => {
        unmount();
        rmSync(directory, { recursive: true });
      });
      const node = join(directory, 'node');
      mkdirSync(node);
      symlinkSync(disk, join(node, 'images'));
      const sandbox = await openSandboxBench({ directory: node });
      try {
        await load(node, await smallArchive(directory));
        await sandbox.node.containers.createContainer({
          ...(await sandbox.node.containers.runPodSandbox({ config: sandboxConfig(sandbox) })),
          config: containerConfig(['true'], { image: { image: 'small:1' } }),
          sandbox_config: sandboxConfig(sandbox),
        });
        execFileSync('perl', ['-e', cutPower, disk, how]);
        copyFileSync(file, `${file}-crashed`);
      } finally {
        await sandbox.close();
      }
      unmount();
      mount(`${file}-crashed`);
      const library = openImageLibrary({ directory: disk, clock: systemClock });
      t.match(library.list(), [{ repo_tags: ['docker.io/library/small:1'] }]);
      const layers = readdirSync(join(disk, 'layers/machine')).map((name) =>
        join(disk, 'layers/machine', name, 'files'),
      );
      const greeting = layers.map((layer) => join(layer, 'greeting')).find((path) => existsSync(path));
      t.equal(readFileSync(greeting ?? '', 'utf8'), 'hello\n');
    },
  );
}
