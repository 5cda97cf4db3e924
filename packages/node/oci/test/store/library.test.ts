/**
 * Tests the image library of a machine: image names, archives, partially written files (drafts) and garbage collection.
 */
import {
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import t from 'tap';
import { extract } from 'tar-stream';
import { identifyChild, isRootOfMachine } from '@flotilla/linux';
import { createDirectory, createFiles, describeFailure, onLinux, override } from '@flotilla/base/test/support/bench';
import { defaultImageDirectory, imageDirectoryFor, writeArchive } from '@flotilla/oci';
import { draftPath, isBeingMade, isLivingDraft, releaseDraft, takeOverDraft } from '../../dist/store/drafts.js';
import { isLocalTag } from '../../dist/store/image-store.js';
import { type LayerEntry, packTar } from '../support/image-bench.ts';
import {
  type TestImage,
  createImage,
  createIndex,
  damage,
  describeBlob,
  encodeJson,
  mediaTypes,
  openLibrary,
  sha256,
  signal,
} from '../support/library.ts';

const layers = [[{ name: 'file', text: 'text' }]];
const Healthcheck = { Test: ['NONE'] };
const web = await createImage({ layers, config: { User: '101:5', Volumes: { '/data': {} }, Healthcheck } });
const db = await createImage({ layers, config: { User: '1db1' } });
const blobName = (digest: string): string => `blobs/${digest.replace(':', '/')}`;
const byDigest = `r.io/web@${web.digest}`;

t.test('the image library lists an image once with all its names, and finds it by any name or by its ID', async (t) => {
  const { library, store, add, directory, clock } = openLibrary(t);
  for (const name of ['r.io/web:2', byDigest]) await add(name, web);
  await store.name({
    name: 'r.io/web:1',
    id: web.id,
    manifest: web.digest,
    size: web.size,
    createdAtMs: 1,
    isPulled: true,
  });
  await add(`r.io/db@${db.digest}`, db);
  const healthcheck = { test: ['NONE'], intervalSeconds: 0, timeoutSeconds: 0, startPeriodSeconds: 0, retries: 0 };
  const [webImage, dbImage] = [
    {
      id: web.id,
      repo_tags: ['r.io/web:1', 'r.io/web:2'],
      repo_digests: [byDigest],
      size: web.size,
      uid: { value: 101 },
      username: '',
      pinned: false,
      isLocal: true,
      healthcheck,
      volumes: ['/data'],
    },
    {
      id: db.id,
      repo_tags: [],
      repo_digests: [`r.io/db@${db.digest}`],
      size: db.size,
      username: '1db1',
      pinned: false,
      isLocal: false,
    },
  ];
  createFiles(directory, {
    'names/a.json': '{"name":"x"}',
    'names/b.json': '{"manifest":"x"}',
    'names/c.json-draft': JSON.stringify(store.list()[0]),
  });
  t.strictSame(
    library.list().toSorted((a, b) => a.username.length - b.username.length),
    [webImage, dbImage],
  );
  for (const name of ['r.io/web:2', byDigest, web.id, web.id.slice(7)])
    t.strictSame(library.find(name)?.image, webImage);
  for (const name of ['r.io/web:3', sha256('x'), `a${web.id.slice(7)}`]) t.equal(library.find(name), undefined);
  t.equal(statSync(join(directory, 'names')).mode & 0o777, 0o700);

  t.equal(await library.tag(db.id, 'db'), 'docker.io/library/db:latest');
  const tagged = {
    name: 'docker.io/library/db:latest',
    id: db.id,
    manifest: db.digest,
    size: db.size,
    isPulled: false,
    createdAtMs: clock.wallMs(),
  };
  t.strictSame(
    store.list().find(({ name }) => name === tagged.name),
    tagged,
  );
  t.equal(await describeFailure(library.tag('absent', 'a')), 'IMAGE_NOT_FOUND: there is no image absent');
});

t.test(
  'removeTag keeps an image that has other tags, and removes the digest references together with the last tag',
  async (t) => {
    const { library, store, add, list } = openLibrary(t);
    const listNames = () =>
      store
        .list()
        .map(({ name }) => name)
        .toSorted();
    for (const name of ['r.io/web:1', 'r.io/web:2', byDigest]) await add(name, web);
    for (const name of ['r.io/db:1', 'r.io/db:2']) await add(name, db);
    await library.removeTag('r.io/web:1');
    t.strictSame(listNames(), ['r.io/db:1', 'r.io/db:2', 'r.io/web:2', byDigest]);
    await library.removeTag('r.io/web:2');
    await library.remove('absent');
    t.strictSame(
      [listNames(), list('blobs/sha256')],
      [['r.io/db:1', 'r.io/db:2'], db.blobs.map((one) => sha256(one).slice(7)).toSorted()],
    );
    await library.removeTag(db.id);
    t.strictSame([list('.'), list('names'), list('blobs/sha256')], [['blobs', 'holds', 'layers', 'names'], [], []]);
  },
);

t.test('the image library treats an image with a damaged or missing blob as absent', async (t) => {
  const { library, store, add } = openLibrary(t);
  for (const bytes of web.blobs) {
    await add('r.io/web:1', web);
    writeFileSync(store.blobPath(sha256(bytes)), '{}');
    t.strictSame([library.find('r.io/web:1'), library.list()], [undefined, []]);
    t.equal(existsSync(store.blobPath(sha256(bytes))), bytes === web.layers[0], 'a damaged document is removed');
  }
  t.equal(store.read(await store.writeBlob(createIndex(web.manifest))), undefined);
  await add('r.io/odd:1', await createImage({ layers, document: { rootfs: {} } }));
  t.throws(() => library.find('r.io/odd:1'), {
    message: 'its config and its manifest list different numbers of layers',
  });
});

t.test(
  'image garbage collection keeps blobs and layers that a named image, a running process or an active writer needs',
  onLinux,
  async (t) => {
    const { store, add, list, directory } = openLibrary(t);
    await add('r.io/web:1', web);
    const chain = sha256(web.layers[0] ?? '').slice(7);
    const layerFiles = [`a/${chain}`, `b/${chain}`, 'a/held', 'a/garbage'].map(
      (name) => [`layers/${name}/summary.json`, '{"bytes":1000}'] as const,
    );
    const blobs = ['held', 'of-the-dead', 'x-draft-0-0-a'].map((name) => [`blobs/sha256/${name}`, '12345'] as const);
    createFiles(directory, {
      ...Object.fromEntries([...layerFiles, ...blobs]),
      'layers/a/odd/summary.json': '{"bytes":"1"}',
      'trash-old/file': '',
      'holds/a.json': '{"holder":{}}',
    });
    t.equal(store.usedBytes(), web.size + web.manifest.length + 4015);
    const own = identifyChild(process.pid);
    const release = store.hold({ holder: { process: own }, blobs: ['sha256:held'], layers: ['sha256:held'] });
    store.hold({
      holder: { process: { ...own, startTime: '1' } },
      image: 'dead',
      blobs: ['sha256:of-the-dead'],
      layers: [],
    });
    store.hold({ holder: { directory }, image: web.id, blobs: [], layers: [] });
    await store.sweep();
    const listOthers = () => list('blobs/sha256').filter((name) => name.length < 64);
    t.strictSame(
      [listOthers(), list('layers/a'), list('layers/b')],
      [['held', 'x-draft-0-0-a'], [chain, 'held'].toSorted(), [chain]],
    );
    t.strictSame(
      [store.heldImages(), list('holds').length, existsSync(join(directory, 'trash-old'))],
      [new Set([web.id]), 3, false],
    );
    release();
    release();
    utimesSync(store.blobPath('x-draft-0-0-a'), 1, 1);
    await store.sweep();
    t.strictSame([listOthers(), list('layers/a')], [[], [chain]]);
  },
);

t.test(
  'with over 2 GB of unused blobs, tagging an image triggers garbage collection only if the tag previously pointed to another image',
  async (t) => {
    const { store, add } = openLibrary(t);
    const garbage = store.blobPath('garbage');
    writeFileSync(garbage, '');
    truncateSync(garbage, 2e9 + 1);
    await add('r.io/web:1', web);
    await add('r.io/web:1', web);
    t.ok(existsSync(garbage));
    await add('r.io/web:1', db);
    t.notOk(existsSync(garbage));
  },
);

t.test(
  'takeOverDraft takes over a partially written file only after its writer has released it or died',
  onLinux,
  async (t) => {
    const place = join(
      createDirectory(t, { 'other-draft-0-0-a': '', [`blob-draft-${process.pid}-1-old`]: 'of a dead writer' }),
      'blob',
    );
    t.equal(isBeingMade(place), false);
    const draft = takeOverDraft(place) ?? '';
    t.strictSame(
      [readFileSync(draft, 'utf8'), isBeingMade(place), takeOverDraft(place)],
      ['of a dead writer', true, undefined],
    );
    utimesSync(draft, 1, 1);
    t.strictSame([draft, place, `${place}-draft-0-0-gone`].map(isLivingDraft), [true, false, false]);
    releaseDraft(place, draft);
    t.equal(isBeingMade(place), false);
    t.not(takeOverDraft(place), undefined);
    t.not(draftPath(place), draftPath(place));
  },
);

t.test('isLocalTag is true for every tag that is not recorded as pulled', async (t) => {
  const isLocal = (name: string, isPulled?: boolean) =>
    isLocalTag({ name, isPulled, createdAtMs: 1, id: '', manifest: '', size: 0 });
  t.strictSame(
    [isLocal('a:1'), isLocal('a:1', false), isLocal('a:1', true), isLocal('a@sha256:0', false)],
    [true, true, false, false],
  );
});

t.test(
  "images are stored in the user's data directory, or in the runtime's directory if the former cannot be created",
  async (t) => {
    if (isRootOfMachine()) t.equal(defaultImageDirectory(), '/var/lib/flotilla/images');
    const home = createDirectory(t, { file: '' });
    override(t, process, 'getuid', () => 1000);
    override(t, process.env, 'HOME', home);
    override(t, process.env, 'XDG_DATA_HOME', undefined);
    t.equal(imageDirectoryFor('/runtime'), `${home}/.local/share/flotilla/images`);
    t.equal(statSync(defaultImageDirectory()).mode & 0o777, 0o700);
    override(t, process.env, 'XDG_DATA_HOME', join(home, 'file'));
    t.strictSame(
      [defaultImageDirectory(), imageDirectoryFor('/runtime')],
      [`${home}/file/flotilla/images`, '/runtime/images'],
    );
  },
);

t.test('a saved image archive is both an OCI layout and a docker load archive, and can be loaded again', async (t) => {
  const { library, store, add } = openLibrary(t);
  const saved = [
    ['r.io/web:1', web],
    ['r.io/web:2', web],
    [`r.io/db@${db.digest}`, db],
  ] as const;
  for (const [name, image] of saved) await add(name, image);
  const names = saved.map(([name]) => name);
  const bytes = await buffer(library.save(names));
  const [archive, members] = [extract(), [] as [string, string][]];
  archive.end(bytes);
  for await (const entry of archive) members.push([entry.header.name, await text(entry as AsyncIterable<Buffer>)]);
  const Layers = [blobName(sha256(web.layers[0] ?? ''))];
  const manifests = saved.map(([name, image]) => ({
    ...describeBlob(mediaTypes.manifest, image.manifest),
    annotations: { 'io.containerd.image.name': name },
  }));
  t.strictSame(Object.fromEntries(members.slice(0, 3).map(([name, json]) => [name, JSON.parse(json) as unknown])), {
    'oci-layout': { imageLayoutVersion: '1.0.0' },
    'index.json': { schemaVersion: 2, manifests },
    'manifest.json': [
      { Config: blobName(web.id), RepoTags: names.slice(0, 2), Layers },
      { Config: blobName(db.id), RepoTags: [], Layers },
    ],
  });
  t.strictSame([members.length, bytes.subarray(-1024).some(Boolean)], [8, false]);
  const other = openLibrary(t);
  t.strictSame(await other.library.load(Readable.from([gzipSync(bytes)])), names);
  const record = {
    name: names[2],
    id: db.id,
    manifest: db.digest,
    size: db.size,
    isPulled: false,
    createdAtMs: other.clock.wallMs(),
  };
  t.strictSame(
    other.store.list().find(({ id }) => id === db.id),
    record,
  );
  t.strictSame([other.library.list().length, other.list('holds'), other.list('.').length], [2, [], 4]);
  t.equal(
    await describeFailure(buffer(writeArchive(store, [{ name: 'x', digest: sha256('x') }]))),
    'IMAGE_NOT_FOUND: there is no image x',
  );
});

const blobEntries = (blobs: readonly Buffer[]): LayerEntry[] =>
  blobs.map((bytes) => ({ name: `./${blobName(sha256(bytes))}`, text: bytes }));
const document = (name: string, value: unknown): LayerEntry => ({ name, text: JSON.stringify(value) });
const indexEntry = (manifest: Buffer, annotations = {}): LayerEntry =>
  document('index.json', { manifests: [{ ...describeBlob(mediaTypes.manifest, manifest), annotations }] });
const layout = (image: TestImage, annotations = {}) => [
  ...blobEntries(image.blobs),
  indexEntry(image.manifest, annotations),
];

t.test('a loaded image is found by its repository and the digest of its manifest or index', async (t) => {
  const { library } = openLibrary(t);
  const index = createIndex(web.manifest);
  await library.load(
    Readable.from([await packTar([...blobEntries([index, ...web.blobs]), indexEntry(index)])]),
    'r.io:5000/web:1',
  );
  const names = [`web:1@${web.digest}`, `web@${sha256(index)}`, `web:1@${db.digest}`, `other@${web.digest}`, 'web'];
  t.strictSame(
    names.map((name) => library.find(`r.io:5000/${name}`)?.image.id),
    [web.id, web.id, undefined, undefined, undefined],
  );
});

const [webLayer = Buffer.alloc(0)] = web.layers;
const dockerArchive = async (entries: readonly LayerEntry[]) =>
  Readable.from([
    await packTar([
      document('manifest.json', [{ Config: 'config', Layers: ['./layer'], RepoTags: ['r.io/web:1'] }]),
      { name: 'config', text: web.config },
      ...entries,
    ]),
  ]);

t.test('if a path occurs twice in an image archive, the later copy is loaded', async (t) => {
  const sound = { name: 'layer', text: webLayer };
  const other = { name: 'other', text: 'other' };
  const cases: readonly (readonly LayerEntry[])[] = [
    [sound, sound, other],
    [{ name: 'layer', text: 'earlier' }, sound, other],
    [sound, { name: 'layer', type: 'link', linkname: 'layer' }, other],
    [{ ...sound, name: 'other' }, { name: 'layer', type: 'link', linkname: 'other' }, other],
  ];
  for (const entries of cases) {
    const { library, store } = openLibrary(t);
    await library.load(await dockerArchive(entries));
    t.strictSame(readFileSync(store.blobPath(sha256(webLayer))), webLayer);
  }
});

t.test('an image archive whose layer is not the one that it declares adds nothing to the store', async (t) => {
  const { library, list } = openLibrary(t);
  for (const text of ['wrong', gzipSync('wrong')]) {
    const failure = await describeFailure(library.load(await dockerArchive([{ name: 'layer', text }])));
    t.match(failure, `a layer has the digest ${sha256('wrong')}, but the image config says ${sha256(webLayer)}`);
  }
  const manifest = Buffer.from(String(web.manifest).replace(`"size":${webLayer.length}`, '"size":5'));
  const archive = await packTar([...blobEntries([manifest, web.config, webLayer]), indexEntry(manifest)]);
  t.match(await describeFailure(library.load(Readable.from([archive]), 'a')), 'but its manifest says 5');
  t.strictSame([list('blobs/sha256'), list('names')], [[], []]);
});

t.test('an image with a damaged layer is neither saved nor pushed, and loading it again repairs it', async (t) => {
  const { library, store } = openLibrary(t);
  const load = async () => library.load(await dockerArchive([{ name: 'layer', text: webLayer }]));
  await load();
  damage(store.blobPath(sha256(webLayer)));
  t.match(await describeFailure(buffer(library.save(['r.io/web:1']))), 'of r.io/web:1 is damaged on disk');
  await library.tag('r.io/web:1', '127.0.0.1:1/web');
  t.match(await describeFailure(library.push('127.0.0.1:1/web', { signal, report() {} })), 'is damaged on disk');
  await load();
  t.strictSame(readFileSync(store.blobPath(sha256(webLayer))), webLayer);
});

t.test(
  'loading an image archive takes image names from its annotations or manifest.json, and falls back to the name that the caller passes',
  async (t) => {
    const { library } = openLibrary(t);
    const load = async (entries: readonly LayerEntry[]) =>
      (await library.load(Readable.from([await packTar(entries)]), 'r.io/given')).join(' ');
    const refName = (name: unknown) => ({ 'org.opencontainers.image.ref.name': name });
    t.equal(await load(layout(web, refName('r.io/ref:1'))), 'r.io/ref:1');
    t.equal(
      await load(layout(web, { ...refName('r.io/ref:1'), 'io.containerd.image.name': 'r.io/full' })),
      'r.io/full:latest',
    );
    for (const name of ['only-a-tag', { a: 1 }]) t.equal(await load(layout(web, refName(name))), 'r.io/given:latest');
    const index = createIndex(web.manifest);
    t.equal(
      await load([...blobEntries([index, ...web.blobs]), indexEntry(index, refName('r.io/nested:1'))]),
      'r.io/nested:1',
    );
    t.equal(library.find('r.io/nested:1')?.image.id, web.id);

    const docker: LayerEntry[] = [
      { name: 'one/' },
      { name: 'one/layer.tar', text: db.layers[0] ?? '' },
      { name: 'two/layer.tar', type: 'symlink', linkname: '../one/layer.tar' },
      { name: 'config.json', text: db.config },
      { name: 'two/config.json', type: 'link', linkname: 'config.json' },
      document('manifest.json', [
        { Config: 'two/config.json', Layers: ['two/layer.tar'], RepoTags: ['a:1', 5, 'r.io/b:1'] },
      ]),
    ];
    t.equal(await load(docker), 'docker.io/library/a:1 r.io/b:1');
    const generated = {
      schemaVersion: 2,
      mediaType: mediaTypes.manifest,
      ...(JSON.parse(String(db.manifest)) as object),
    };
    t.equal(library.store.list().find(({ name }) => name === 'r.io/b:1')?.manifest, sha256(encodeJson(generated)));
  },
);

t.test(
  'loading an incomplete image archive fails with an error that names the missing part, and adds no image name',
  async (t) => {
    const { library, root, list } = openLibrary(t);
    const named = { 'io.containerd.image.name': 'a:1' };
    const cases: readonly (readonly [readonly LayerEntry[], string])[] = [
      [[{ name: 'other' }], 'it has neither an index.json nor a manifest.json'],
      [[{ name: 'index.json', text: web.manifest }], 'its index.json is not an image index'],
      [[indexEntry(web.manifest)], `its manifest ${web.digest} is missing`],
      [
        [indexEntry(web.manifest), { name: blobName(web.digest), text: db.manifest }],
        `its manifest ${web.digest} is missing`,
      ],
      [[indexEntry(web.manifest, named), ...blobEntries([web.manifest])], `its blob ${web.id} is missing`],
      [[document('manifest.json', [null])], 'its manifest.json names no config'],
      [[{ name: 'manifest.json', text: '[' }], 'its manifest.json is not valid JSON'],
      [
        [document('manifest.json', [{ Config: 'c' }]), { name: 'c', type: 'symlink', linkname: 'c' }],
        'its file "c" is missing',
      ],
    ];
    for (const [entries, why] of cases) {
      const failure = await describeFailure(library.load(Readable.from([await packTar(entries)])));
      t.equal(failure, `IMAGE_ARCHIVE_INVALID: the input: the image can't be used: ${why}`);
    }
    const file = join(root, 'archive.tar');
    writeFileSync(file, await packTar(layout(web)));
    t.equal(await describeFailure(library.load(file)), `IMAGE_NAME_INVALID: ${file} names no image: give it a name`);
    rmSync(file);
    mkdirSync(file);
    await t.rejects(library.load(file), {
      code: 'IMAGE_ARCHIVE_INVALID',
      message: `${file} is not an image archive: EISDIR`,
    });
    t.strictSame([list('.').length, list('names'), list('holds')], [4, [], []]);
  },
);

t.test('loading refuses a device, and an endless stream ends when the signal is aborted', async (t) => {
  const { library } = openLibrary(t);
  t.match(await describeFailure(library.load('/dev/zero')), '/dev/zero is a device');
  const stop = new AbortController();
  const endless = new Readable({ read: () => stop.abort() });
  await t.rejects(library.load(endless, 'a', stop.signal), { name: 'AbortError' });
});
