/**
 * Tests how the sandbox runtime runs real images: their config, layers, image volumes, and isolation from the host.
 * When run as root, it repeats the tests as other users and without overlayfs.
 */
import { chmodSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sampledTests } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import type { ContainerConfig, RuntimeNotice } from '@flotilla/cri';
import { openImageLibrary } from '@flotilla/oci';
import { systemClock } from '@flotilla/base';
import {
  buildImage,
  busyboxEntries,
  copyImage,
  temporaryDirectory,
  withImageTools,
  writeArchive,
  type ImageRecipe,
  type LayerEntry,
} from '@flotilla/oci/test/support/image-bench';
import { type OtherRun, hasOtherUsers, isRoot, plainUser, runAgain, userWithRange } from './support/other-users.ts';
import { containerConfig, createContainer, logTexts, sandboxConfig } from './support/runtime-bench.ts';
import { openSandboxBench, whereAllowed, type SandboxBench } from './support/sandbox-bench.ts';

const withAll = { skip: whereAllowed.skip || withImageTools.skip };
/**
 * The directory of the image archives. This test file reruns itself under other conditions, and all runs share the
 * directory, so that each image is built only once.
 */
const archives = process.env['FLOTILLA_TEST_ARCHIVES'] ?? temporaryDirectory(t);
if (isRoot) chmodSync(archives, 0o755);

/**
 * True in the repeated run on a file system without overlayfs support, where layers are copied. That run skips the
 * tests that do not concern files.
 */
const isCopying = process.env['FLOTILLA_TEST_COPYING'] === 'yes';

async function check(name: string, run: (test: Test) => Promise<void>): Promise<void> {
  if (!isCopying) await t.test(name, withAll, run);
}

const passwd = 'root:x:0:0:root:/root:/bin/sh\nweb:x:101:102:web:/srv:/bin/sh\n';
const group = 'root:x:0:\nweb:x:102:\nextra:x:200:web\n';
const base: readonly LayerEntry[] = [
  ...busyboxEntries(),
  { name: 'etc/' },
  { name: 'etc/passwd', text: passwd },
  { name: 'etc/group', text: group },
  { name: 'tmp/', mode: 0o1777 },
];

interface ImageBench extends SandboxBench {
  /** Builds an image and loads it into the node's image store. */
  bring(name: string, recipe: ImageRecipe, ...flags: readonly string[]): Promise<void>;
  /**
   * Starts a container from an image in a new pod, and returns its ID. `more` overrides fields of the container's
   * config.
   */
  start(image: string, more?: Partial<ContainerConfig>): Promise<string>;
  /** Starts a container from an image, waits for it to exit, and returns its output lines. */
  output(image: string, more?: Partial<ContainerConfig>): Promise<string[]>;
}

async function openFor(test: Test): Promise<ImageBench> {
  const sandbox = await openSandboxBench();
  test.teardown(() => sandbox.close());
  const { containers } = sandbox.node;
  const library = openImageLibrary({ directory: join(sandbox.directory, 'images'), clock: systemClock });
  const start = async (image: string, more: Partial<ContainerConfig> = {}): Promise<string> => {
    const { pod_sandbox_id: pod } = await containers.runPodSandbox({ config: sandboxConfig(sandbox) });
    const id = await createContainer(containers, pod, containerConfig([], { image: { image }, ...more }));
    await containers.startContainer({ container_id: id });
    return id;
  };
  return {
    ...sandbox,
    async bring(name, recipe, ...flags) {
      const archive = join(archives, `${name}.tar`);
      if (!existsSync(archive)) {
        const image = await buildImage(temporaryDirectory(test), name, recipe);
        await copyImage(image, `oci-archive:${archive}:${name}:1`, ...flags);
      }
      await library.load(archive);
    },
    start,
    async output(image, more) {
      const log = join(sandbox.logDirectory, 'pod', more?.log_path ?? 'main/0.log');
      rmSync(log, { force: true });
      const id = await start(image, more);
      await until(async () => {
        const { status } = await containers.containerStatus({ container_id: id });
        return status.state === 'CONTAINER_EXITED';
      });
      return logTexts(log);
    },
  };
}

const shell = (script: string): Partial<ContainerConfig> => ({ command: ['/bin/sh', '-c', script] });

await check(
  'a sandbox container takes its command, user, working directory, variables and volumes from its image',
  async (test) => {
    const bench = await openFor(test);
    await bench.bring('web', {
      layers: [base],
      config: [
        ['entrypoint', '/bin/sh'],
        ['entrypoint', '-c'],
        ['cmd', 'id; pwd; echo "$GREETING $HOME $HOSTNAME"; stat -c %F /data'],
        ['user', 'web'],
        ['workingdir', '/srv/app'],
        ['env', 'GREETING=hello'],
        ['volume', '/data'],
      ],
    });
    const groups = hasOtherUsers ? ' groups=102(web),200(extra)' : '';
    test.same(await bench.output('web:1'), [
      `uid=101(web) gid=102(web)${groups}`,
      '/srv/app',
      'hello /srv pod',
      'directory',
    ]);
  },
);

await t.test(
  'an image volume mounts an image or one of its directories read-only, and cannot expose host files',
  withAll,
  async (test) => {
    const bench = await openFor(test);
    await bench.bring('reader', { layers: [base] });
    await bench.bring('models', {
      layers: [
        [{ name: 'small/' }, { name: 'small/old', text: '' }, { name: 'out', type: 'symlink', linkname: '/etc' }],
        [{ name: 'small/' }, { name: 'small/.wh.old' }, { name: 'small/new', text: 'weights\n' }],
      ],
    });
    const whole = { container_path: '/whole', host_path: '', readonly: false, image: { image: 'models:1' } };
    const mounts = [whole, { ...whole, container_path: '/part', image_sub_path: 'small' }];
    const command = ['sh', '-c', 'ls /whole; ls /part; cat /part/new; touch /whole/more 2>/dev/null || echo refused'];
    test.same(await bench.output('reader:1', { command, mounts }), ['out', 'small', 'new', 'weights', 'refused']);
    await test.rejects(
      bench.start('reader:1', { command, mounts: [{ ...whole, image_sub_path: 'out' }] }),
      /escapes the volume/,
    );
    for (let descriptor = 3; descriptor < 10; descriptor++) {
      const start = bench.start('reader:1', { command, mounts, working_dir: `/proc/self/fd/${descriptor}` });
      await test.rejects(
        start,
        /chdir to cwd|failed to create \/proc/,
        `descriptor ${descriptor} of the init program is no working directory`,
      );
    }
  },
);

await check(
  "a container's user, variables and working directory override those of its image, also for execs",
  async (test) => {
    const bench = await openFor(test);
    await bench.bring('web', {
      layers: [base],
      config: [
        ['user', 'web'],
        ['env', 'COLOUR=red'],
        ['workingdir', '/srv'],
      ],
    });
    const script = 'echo "$(id -u) $(id -g) $COLOUR $(pwd)"';
    const config = {
      ...shell(`${script}; exec sleep 3600`),
      envs: [{ key: 'COLOUR', value: 'blue' }],
      working_dir: '/tmp',
      linux: { security_context: { run_as_user: { value: 7 }, run_as_group: { value: 8 } } },
    };
    const id = await bench.start('web:1', config);
    const log = join(bench.logDirectory, 'pod/main/0.log');
    test.same(await until(() => logTexts(log)[0]), '7 8 blue /tmp');
    const beside = { container_id: id, cmd: ['sh', '-c', script], timeout: 0 };
    test.equal(Buffer.from((await bench.node.containers.execSync(beside)).stdout).toString(), '7 8 blue /tmp\n');
  },
);

await t.test(
  'image layers apply whiteouts to lower layers, and preserve hard links, modes and owners',
  withAll,
  async (test) => {
    const bench = await openFor(test);
    const layers: ImageRecipe['layers'] = [
      [
        ...base,
        { name: 'gone/' },
        { name: 'gone/file', text: 'x' },
        { name: 'full/', mode: 0o750 },
        { name: 'full/old', text: 'x' },
        { name: 'full/lib/old', text: 'x' },
        { name: 'closed/', mode: 0o700 },
        { name: 'closed/first', text: 'x' },
        { name: 'dev/' },
        { name: 'dev/sda', type: 'block-device', devmajor: 8, devminor: 0 },
        { name: 'disk', type: 'block-device', devmajor: 8, devminor: 0 },
      ],
      [
        { name: 'gone/.wh.file' },
        { name: 'full/' },
        { name: 'full/.wh..wh..opq' },
        { name: 'full/lib/' },
        { name: 'full/new', text: 'new', mode: 0o640, uid: 101, gid: 102 },
        { name: 'full/hard', type: 'link', linkname: 'full/new' },
        // This layer has no entry for the parent directory `closed/`, which must keep its mode from the lower layer.
        { name: 'closed/second', text: 'x' },
      ],
    ];
    for (const format of ['gzip', 'zstd']) {
      await bench.bring(format, { layers }, '--dest-compress', `--dest-compress-format=${format}`);
      const script = `ls /gone /full /full/lib; stat -c '%a %u %g %h' /full/hard; stat -c %a /closed /tmp; ls /closed; ls /dev | grep -c sda`;
      const owner = hasOtherUsers ? '101 102' : '0 0';
      const lines = await bench.output(`${format}:1`, shell(script));
      test.equal(lines.join('|'), `/full:|hard|lib|new||/full/lib:||/gone:|640 ${owner} 2|700|1777|first|second|0`);
    }
  },
);

await t.test(
  "a sandbox container that reuses an earlier container's writable layer sees that container's file changes, while other containers do not",
  withAll,
  async (test) => {
    const bench = await openFor(test);
    await bench.bring('kept', { layers: [[...base, { name: 'doomed', text: 'x' }]] });
    const layer = join(bench.directory, 'kept-layer');
    mkdirSync(layer);
    await bench.output('kept:1', { ...shell('echo written > /note; busybox rm /doomed'), kept_layer: layer });
    const look = shell('cat /note /doomed 2>/dev/null');
    test.same(await bench.output('kept:1', { ...look, kept_layer: layer }), ['written']);
    test.same(await bench.output('kept:1', look), ['x'], 'any other container starts from the image');
    writeFileSync(join(layer, 'large'), Buffer.alloc(20_000_000, 1));
    const id = await bench.start('kept:1', { ...look, kept_layer: layer });
    const usage = await bench.node.stats?.writableLayer({ container_id: id });
    test.ok((usage?.bytes ?? 0) >= 20_000_000, "the layer counts as the container's ephemeral storage");
  },
);

await check('image paths and symlinks that point outside the image do not change any host file', async (test) => {
  const bench = await openFor(test);
  const name = '../../../outside';
  await bench.bring('climber', { layers: [[...base, { name, text: 'x' }]] });
  test.same(await bench.output('climber:1', shell('ls /outside')), ['/outside']);
  // A whiteout below a symlink from the same layer must not delete anything in the symlink's target.
  const victim = join(bench.directory, 'victim');
  mkdirSync(victim);
  writeFileSync(join(victim, 'precious'), 'kept');
  const hider: LayerEntry[] = [{ name: 'a', type: 'symlink', linkname: victim }, { name: 'a/.wh.precious' }];
  await bench.bring('hider', { layers: [base, hider] });
  await bench.output('hider:1', shell('true'));
  // The same attack, with the symlink's real name hidden in a `GNU.sparse.name` PAX header.
  const disguised: LayerEntry = { name: 'other', type: 'symlink', linkname: victim, pax: { 'GNU.sparse.name': 'a' } };
  await bench.bring('disguiser', { layers: [base, [disguised, { name: 'a/.wh.precious' }]] });
  await bench.output('disguiser:1', shell('true'));
  test.equal(readFileSync(join(victim, 'precious'), 'utf8'), 'kept');
  // Symlinks are resolved within the image, so a volume that is mounted below a symlink stays inside the container.
  const link: LayerEntry = { name: 'run/secrets', type: 'symlink', linkname: '/usr/secrets' };
  await bench.bring('linker', { layers: [[...base, { name: 'run/' }, link]] });
  const volume = join(bench.directory, 'volume.tar');
  await writeArchive(volume, []);
  const mounts = [{ container_path: '/run/secrets/x/y', host_path: volume, readonly: true }];
  test.same(await bench.output('linker:1', { ...shell('ls -A /usr/secrets/x'), mounts }), ['y']);
});

await check('a container from an image gets only the capabilities that its pod grants', async (test) => {
  const bench = await openFor(test);
  const preload: LayerEntry = { name: 'etc/ld.so.preload', text: '/evil.so' };
  await bench.bring('rights', { layers: [[...base, preload]] });
  const script = `grep -E '^(CapEff|CapBnd|NoNewPrivs)' /proc/self/status; cat /usr/bin/setpriv /old/etc/hostname || echo refused`;
  const capabilities = { add_capabilities: ['NET_ADMIN'], drop_capabilities: ['ALL'] };
  const few = await bench.output('rights:1', { ...shell(script), linux: { security_context: { capabilities } } });
  test.same(
    few.filter((line) => line.startsWith('Cap')),
    ['CapEff:\t0000000000001000', 'CapBnd:\t0000000000001000'],
  );
  const lines = await bench.output('rights:1', shell(script));
  test.same(
    lines.filter((line) => /^(Cap|NoNew|refused)/.test(line)),
    ['CapEff:\t00000000a80425fb', 'CapBnd:\t00000000a80425fb', 'NoNewPrivs:\t0', 'refused'],
  );
});

await check(
  "an image's /etc/ld.so.preload does not affect the host programs that set up its container",
  async (test) => {
    const bench = await openFor(test);
    // If a host program read this ld.so.preload, its dynamic loader would print an error about the missing library.
    // BusyBox is statically linked, so it ignores the file.
    await bench.bring('preload', { layers: [[...base, { name: 'etc/ld.so.preload', text: '/evil.so' }]] });
    const linux = { security_context: { run_as_user: { value: 101 } } };
    const id = await bench.start('preload:1', { ...shell('echo ran >&2; exec sleep 3600'), linux });
    test.equal(await until(() => logTexts(join(bench.logDirectory, 'pod/main/0.log'))[0]), 'ran');
    const cmd = ['sh', '-c', 'echo ran >&2'];
    const { stderr } = await bench.node.containers.execSync({ container_id: id, cmd, timeout: 0 });
    test.equal(Buffer.from(stderr).toString(), 'ran\n');
  },
);

await check("a container fails to start if its image's /proc is a symlink", async (test) => {
  const bench = await openFor(test);
  await bench.bring('astray', { layers: [[...base, { name: 'proc', type: 'symlink', linkname: '/tmp' }]] });
  await test.rejects(bench.start('astray:1', shell('true')), /\/proc must not be a symlink/);
});

await t.test(
  'a sandbox container cannot open a device node that comes from its image or that it creates',
  withAll,
  async (test) => {
    const bench = await openFor(test);
    const device: LayerEntry = { name: 'null', type: 'character-device', devmajor: 1, devminor: 3, mode: 0o666 };
    await bench.bring('device', { layers: [[...base, device]] });
    const volume = temporaryDirectory(test);
    chmodSync(volume, 0o777);
    const mounts = [{ container_path: '/volume', host_path: volume, readonly: false }];
    const script = `for file in /null /own /tmp/own /volume/own; do
    [ -e $file ] || mknod $file c 1 3 2>/dev/null
    { cat $file > /dev/null; } 2>/dev/null && echo "$file can be read"
  done; cat /dev/null && echo done`;
    for (const image of ['device:1', 'none']) {
      const config = { ...shell(script), mounts, log_path: `main/${image.length}.log` };
      test.same(await bench.output(image, config), ['done']);
    }
  },
);

await check('the sandbox runtime stops a container with the stop signal of its image', async (test) => {
  const bench = await openFor(test);
  const cmd = 'trap "exit 7" QUIT; trap "exit 8" TERM; echo ready; while :; do sleep 0.05; done';
  await bench.bring('quits', {
    layers: [base],
    config: [
      ['cmd', '/bin/sh'],
      ['cmd', '-c'],
      ['cmd', cmd],
      ['stopsignal', 'SIGQUIT'],
    ],
  });
  const id = await bench.start('quits:1');
  await until(() => logTexts(join(bench.logDirectory, 'pod/main/0.log')), { includes: 'ready' });
  await bench.node.containers.stopContainer({ container_id: id, timeout: 60 });
  test.equal((await bench.node.containers.containerStatus({ container_id: id })).status.exit_code, 7);
});

await t.test(
  'a running container keeps working when its image is removed, and the layers are freed after the container is removed',
  withAll,
  async (test) => {
    const bench = await openFor(test);
    await bench.bring('kept', { layers: [base] });
    const { images, containers } = bench.node;
    const id = await bench.start('kept:1', shell('exec sleep 3600'));
    test.equal((await images?.listImages({}))?.images[0]?.pinned, true);
    await images?.removeImage({ image: { image: 'kept:1' } });
    test.same((await images?.listImages({}))?.images, []);
    const { exit_code: code } = await containers.execSync({ container_id: id, cmd: ['ls', '/bin'], timeout: 0 });
    test.equal(code, 0);
    await containers.removeContainer({ container_id: id });
    await images?.removeImage({ image: { image: 'kept:1' } });
    test.equal((await images?.imageFsInfo())?.image_filesystems[0]?.used_bytes.value, 0);
  },
);

await check('a container that starts as root gets an OnlyOneUser warning if only one uid is mapped', async (test) => {
  const bench = await openFor(test);
  await bench.bring('root', { layers: [base] });
  const controller = new AbortController();
  const notices: RuntimeNotice[] = [];
  const reading = (async () => {
    for await (const notice of bench.node.notices({ signal: controller.signal })) notices.push(notice);
  })();
  const script = 'su web -c id 2>/dev/null || echo refused';
  const lines = await bench.output('root:1', shell(script));
  controller.abort();
  await reading;
  if (hasOtherUsers) {
    test.match(lines, [/^uid=101\(web\)/]);
    test.same(notices, []);
  } else {
    test.same(lines, ['refused']);
    test.match(notices, [{ reason: 'OnlyOneUser', message: /package uidmap.*\/etc\/subuid/, pod: { name: 'pod' } }]);
  }
});

/**
 * When run as root, repeat this file as a user without a range in /etc/subuid, as a user with one, and on a file system
 * that cannot hold overlays, as inside a Docker container.
 */
if (isRoot && withAll.skip === false && !isCopying) {
  const overlay = `cd "$(mktemp -d)" && mkdir lower upper work disk
    mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay disk && TMPDIR=$PWD/disk "$@"
    status=$?; umount disk && rm -r "$PWD"; exit $status`;
  const copying: OtherRun = {
    name: 'where layers must be copied',
    skip: false,
    become: ['unshare', '--mount', 'sh', '-c', overlay, 'sh'],
    env: { FLOTILLA_TEST_COPYING: 'yes' },
  };
  for (const [run, { skip }] of sampledTests([plainUser(), userWithRange(), copying], 3)) {
    await runAgain(import.meta.url, {
      ...run,
      skip: skip || run.skip,
      env: { ...run.env, FLOTILLA_TEST_ARCHIVES: archives },
    });
  }
}
