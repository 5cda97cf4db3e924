/** Tests the unpacking of images for a runtime, the CRI ImageService, and the free disk space that pulls must leave. */
import { until } from '@flotilla/base/test/support/until';
import { onOwnMachine, sh, standIn } from '@flotilla/linux/test/support/own-machine';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { createManualClock, systemClock } from '@flotilla/base';
import { type ContainerConfig, hostImage } from '@flotilla/cri';
import { createFiles, describeFailure } from '@flotilla/base/test/support/bench';
import { createImages, openImageLibrary } from '@flotilla/oci';
import { createUnpacker } from '../../dist/layers/unpacking.js';
import { draftPath } from '../../dist/store/drafts.js';
import { checkSpace, freeBytes, spaceGuard } from '../../dist/store/free-space.js';
import { type LayerEntry, packTar } from '../support/image-bench.ts';
import { type ImageOptions, createImage, openLibrary, ownUser, sha256, signal } from '../support/library.ts';
import { serveImage } from '../support/memory-registry.ts';

const options = onOwnMachine();
const name = 'example.com/app:1';
const oneFile = [[{ name: 'file', text: 'text' }]];

async function openImages(t: Test, image: ImageOptions, users = ownUser) {
  const clock = createManualClock();
  const bench = openLibrary(t, { clock });
  const added = await bench.add(name, await createImage(image));
  const container = join(bench.root, 'container');
  mkdirSync(container);
  const open = () => createImages({ library: bench.library, users, clock });
  const images = open();
  const prepare = (attempt = 0, image = name) => {
    const config = { image: { image }, metadata: { attempt }, command: [], args: ['a'], envs: [], working_dir: '' };
    return images.prepare(config as unknown as ContainerConfig, container);
  };
  return {
    ...bench,
    clock,
    image: added,
    images,
    container,
    open,
    prepare,
    unpack: () => images.layersOf(name, container),
  };
}

t.test('image layers are unpacked with their modes, times, extended attributes and whiteouts', options, async (t) => {
  const pax = { 'SCHILY.xattr.user.note': 'kept', 'SCHILY.xattr.user.overlay.opaque': 'y' };
  const low = [
    { name: 'etc/', mode: 0o750, mtime: new Date(5000), pax } as LayerEntry,
    { name: 'etc/tool', text: 'abc', mode: 0o4777, uid: 9 },
  ];
  const { unpack, list } = await openImages(t, {
    layers: [low, [{ name: 'etc/.wh..wh..opq' }, { name: 'null', type: 'character-device', devmajor: 1 }]],
    gzip: true,
  });
  const { layers, canOverlay } = await unpack();
  const describe = (layer: string) => sh(`cd '${layer}'; find * -printf '%p %y %m %Ts\\n'`).split('\n');
  t.strictSame(layers.map(describe), [
    ['etc d 750 5', 'etc/tool f 4777 0'],
    ['etc d 750 5', 'etc/tool c 0 0'],
  ]);
  t.strictSame(
    [canOverlay, list('layers/own').length, readFileSync(join(layers[1] ?? '', '../whiteouts'), 'utf8')],
    [true, 2, './etc/tool\0'],
  );
  t.strictSame(sh(`tar --xattrs -cf - -C '${layers[0]}' etc | grep -ao 'xattr.user[a-z.=]*'`), 'xattr.user.note=kept');
});

t.test(
  "an image still unpacks if a file's owner is unmapped or a device node cannot be created, but is then marked as unusable with overlayfs",
  options,
  async (t) => {
    const entries: LayerEntry[] = [
      { name: 'd/old' },
      { name: 'd', text: 'file', uid: 9 },
      { name: 'null', type: 'character-device', devmajor: 1, devminor: 3 },
    ];
    const { unpack } = await openImages(
      t,
      { layers: [[], entries] },
      { ...ownUser, id: 'machine', hasOtherUsers: true, command: (argv) => ['unshare', '--map-root-user', ...argv] },
    );
    const { layers, canOverlay } = await unpack();
    t.strictSame([readFileSync(join(layers[1] ?? '', 'd'), 'utf8'), canOverlay], ['file', false]);
  },
);

t.test(
  "a container gets its image's user and volumes, and the image's layers stay on disk until the container's directory is deleted",
  options,
  async (t) => {
    const accounts = [
      { name: 'etc/passwd', text: 'web:x:101:102::/srv:\n' },
      { name: 'etc/group', text: 'staff:x:50:web\n' },
    ];
    const { prepare, library, store, container, list } = await openImages(t, {
      layers: [accounts],
      config: { User: 'web', Volumes: { '/data': {} } },
    });
    t.equal(await prepare(0, hostImage), undefined);
    t.equal(
      await describeFailure(prepare(0, 'absent')),
      'INVALID_CONTAINER: image "absent" is not present on the node',
    );
    const { config, volumes, layers = [] } = (await prepare()) ?? {};
    const user = { run_as_user: { value: 101 }, run_as_group: { value: 102 }, supplemental_groups: [50] };
    t.strictSame([config?.linux?.security_context, volumes, library.list()[0]?.pinned], [user, ['/data'], true]);
    await library.remove(name);
    t.strictSame([layers.map(existsSync), list('blobs/sha256').length], [[true], 2]);
    rmSync(container, { recursive: true });
    await store.sweep();
    t.strictSame(['layers/own', 'blobs/sha256', 'holds'].flatMap(list), []);
  },
);

t.test(
  'an unpacked image layer that was damaged on disk is unpacked again when the image store is reopened or a container restarts',
  options,
  async (t) => {
    const { prepare, open, container, list, store } = await openImages(t, { layers: oneFile });
    const file = join((await prepare())?.layers[0] ?? '', 'file');
    const { ino } = statSync(file);
    await prepare(1);
    t.equal(statSync(file).ino, ino, 'a whole layer stays');
    writeFileSync(file, '');
    await prepare(0);
    t.equal(readFileSync(file, 'utf8'), '', 'a process checks a layer once');
    await prepare(1);
    t.equal(readFileSync(file, 'utf8'), 'text');
    for (const damage of [() => writeFileSync(`${file}-empty`, ''), () => rmSync(join(file, '../../summary.json'))]) {
      damage();
      await open().layersOf(name, container);
    }
    t.equal(
      list('layers/own').filter((one) => one.includes('-damaged-')).length,
      3,
      'running containers keep the old files',
    );
    await store.sweep();
    t.strictSame(list('layers/own'), [basename(dirname(dirname(file)))]);
  },
);

t.test('the unpacker waits for a layer that another process is already unpacking', options, async (t) => {
  const { store, image, clock, library } = await openImages(t, { layers: oneFile });
  const path = store.layerPath('own', sha256(image.layers[0] ?? ''));
  const draft = draftPath(path);
  createFiles(draft, { 'files/theirs': '', 'summary.json': '{"bytes":0,"canOverlay":true}' });
  const stored = library.find(name)?.stored;
  const unpacking = stored && createUnpacker({ store, users: ownUser, clock }).unpack(stored);
  await until(() => clock.pending, { equals: 1 });
  sh(`mv '${draft}' '${path}'`);
  await clock.advance(100);
  t.strictSame(
    [await unpacking, readdirSync(join(path, 'files'))],
    [{ layers: [join(path, 'files')], canOverlay: true }, ['theirs']],
  );
});

t.test('a layer that cannot be unpacked fails with the reason, and leaves no files behind', options, async (t) => {
  const explain = async (image: ImageOptions): Promise<string> => {
    const { unpack, list } = await openImages(t, image);
    const failure = await describeFailure(unpack());
    t.strictSame([list('layers/own'), list('holds')], [[], []]);
    return failure.replace("INVALID_CONTAINER: the image can't be used: a layer ", '');
  };
  const [tar, wrong] = [Buffer.concat([await packTar([]), Buffer.alloc(300_000)]), sha256('other')];
  t.equal(
    await explain({ layers: [tar], document: { rootfs: { diff_ids: [wrong] } } }),
    `has the digest ${sha256(tar)}, but the image config says ${wrong}`,
  );
  t.equal(await explain({ layers: [Buffer.from('1f8b08', 'hex')] }), "can't be decompressed: unexpected end of file");
  const links = ['a', 'b'].map((one): LayerEntry => ({ name: one, type: 'link', linkname: 'absent' }));
  t.match(
    await explain({ layers: [[{ name: 'd/' }, { name: 'd' }, ...links]] }),
    /^can't be unpacked: tar: a: Cannot hard link/,
  );
  standIn(t, 'sync', 'echo "I/O error" >&2; exit 1');
  t.equal(await explain({ layers: oneFile }), "can't be written to disk: I/O error");
  standIn(t, 'tar', 'exit 1');
  t.equal(
    await explain({ layers: [[{ name: 'large', text: Buffer.alloc(1 << 20) }]] }),
    "can't be unpacked: tar exited with code 1",
  );
});

t.test('a blob that was damaged on disk is removed, so that the image is pulled again', options, async (t) => {
  const { unpack, store, image, library } = await openImages(t, { layers: oneFile });
  const [layer = Buffer.alloc(0)] = image.layers;
  writeFileSync(store.blobPath(sha256(layer)), Buffer.alloc(layer.length));
  await t.rejects(unpack(), {
    message: `its layer ${sha256(layer)} was damaged on disk; it must be pulled or loaded again`,
  });
  t.equal(library.find(name), undefined);
});

t.test('the ImageService lists, pulls, unpacks and removes images', options, async (t) => {
  const { images, image, library, directory, clock, list } = await openImages(t, {});
  const { service } = images;
  const [present, absent] = [{ image: { image: name } }, { image: { image: 'absent' } }];
  const all = library.list();
  const listed = await Promise.all(
    [{}, { filter: {} }, { filter: present }, { filter: absent }].map((request) => service.listImages(request)),
  );
  t.strictSame(listed, [{ images: all }, { images: all }, { images: all }, { images: [] }]);
  t.strictSame([await service.imageStatus(present), await service.imageStatus(absent)], [{ image: all[0] }, {}]);
  const used = { value: image.size + image.manifest.length };
  t.strictSame(await service.imageFsInfo(), {
    image_filesystems: [
      { timestamp: BigInt(`${clock.wallMs()}000000`), fs_id: { mountpoint: directory }, used_bytes: used },
    ],
  });
  await service.removeImage(present);
  const remote = { image: { image: `${await serveImage(t, [{ tar: await packTar([{ name: 'file' }]) }])}/app` } };
  const [aborted] = await Promise.allSettled([service.pullImage(remote, { signal: AbortSignal.abort() })]);
  t.strictSame([aborted.status, library.list()], ['rejected', []]);
  const { image_ref: id } = await service.pullImage(remote);
  t.strictSame([library.list().map((one) => one.id), list('layers/own').length], [[id], 1]);
});

t.test('a pull unpacks the lowest layer while the next one is still being downloaded', options, async (t) => {
  const { images, list, store } = await openImages(t, { layers: oneFile });
  const [low, high] = [await packTar([{ name: 'low' }]), await packTar([{ name: 'high' }])];
  const sendsAfter = until(() => existsSync(store.layerPath('own', sha256(low))));
  const host = await serveImage(t, [{ tar: low }, { tar: high, sendsAfter }]);
  await images.service.pullImage({ image: { image: `${host}/app` } });
  t.equal(list('layers/own').length, 2);
});

function mountDisk(t: Test, place: string, flags: string): string {
  sh(`mkdir ${place}; mount -t tmpfs -o ${flags} none ${place}`);
  t.teardown(() => void sh(`umount --lazy ${place}`));
  return place;
}

t.test("checkSpace reserves 5 % of a disk's bytes and inodes, but at most 512 MiB", options, async (t) => {
  const full = (place: string, kept: string): string =>
    `IMAGE_PULL_FAILED: no space left for the image: the disk of ${place} must keep ${kept} free`;
  const check = (place: string, bytes: number) => describeFailure(() => checkSpace(place, bytes));
  const [small, large] = [mountDisk(t, '/run/small', 'size=40m,nr_inodes=60'), mountDisk(t, '/run/large', 'size=100g')];
  t.strictSame(
    [await check(small, 38 << 20), await check(small, (38 << 20) + 1)],
    ['no failure', full(small, '2 MiB')],
  );
  t.strictSame(
    [await check(large, 99.5 * 2 ** 30), await check(large, 99.6 * 2 ** 30)],
    ['no failure', full(large, '512 MiB')],
  );
  const uncounted = mountDisk(t, '/run/uncounted', 'size=0,nr_inodes=0');
  t.strictSame(
    [await check(uncounted, 2 ** 50), freeBytes(uncounted), freeBytes(small)],
    ['no failure', 2 ** 40, 40 << 20],
  );
  const guard = spaceGuard(small);
  guard(64 << 10);
  sh(`cd ${small}; touch $(seq 56)`);
  t.equal(await check(small, 0), 'no failure');
  sh(`touch ${small}/one-more`);
  guard((64 << 10) - 1);
  t.equal(await describeFailure(() => guard(1)), full(small, '3 inodes'), 'a writer checks after every 64 KiB');
});

t.test('an image pull that would fill the disk fails, and removes what it has downloaded', options, async (t) => {
  const [directory, clock] = [mountDisk(t, '/run/store', 'size=1m'), createManualClock()];
  const library = openImageLibrary({ directory, env: {}, clock });
  t.teardown(() => library.close());
  const { service } = createImages({ library, users: ownUser, clock });
  const tar = await packTar([{ name: '.wh.large', text: Buffer.alloc(2 << 20) }]);
  await t.rejects(library.pull(`${await serveImage(t, [{ tar }])}/app`, { signal }), {
    message: /must keep 1 MiB free$/,
  });
  const compressed = { image: { image: `${await serveImage(t, [{ tar, gzip: true }])}/app` } };
  await t.rejects(service.pullImage(compressed), {
    message: /^no space left.* must keep room for the whole layer free$/,
  });
  t.equal(sh(`find ${directory} -type f`), '');
});

t.test('containers that start at the same time unpack a layer only once', options, async (t) => {
  const { store, library, root } = await openImages(t, { layers: oneFile });
  const stored = library.find(name)?.stored;
  const calls = join(root, 'tar-calls');
  standIn(t, 'tar', `echo "$@" >>'${calls}'; exec tar "$@"`);
  const unpacker = createUnpacker({ store, users: ownUser, clock: systemClock });
  await Promise.all(Array.from({ length: 5 }, async () => stored && unpacker.unpack(stored)));
  t.equal(readFileSync(calls, 'utf8').trim().split('\n').length, 1);
});
