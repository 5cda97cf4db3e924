/** Tests the reading of tar archives, and the translation of an image layer for overlayfs. */
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t, { type Test } from 'tap';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import { type LayerEntries, type TranslationOptions, resolvePath, translateLayer } from '../../dist/layers/entries.js';
import { readImageFile } from '../../dist/layers/image-files.js';
import { createPathList, readPathList } from '../../dist/layers/path-list.js';
import { writeWithBackpressure, splitStream } from '../../dist/layers/streams.js';
import { formatHeader, readFileMetadata, newHeader, readTar } from '../../dist/layers/tar.js';
import { writeFiles } from '../support/build-files.ts';
import { type LayerEntry, packTar } from '../support/image-bench.ts';

const unusable = (why: string): string => `IMAGE_PULL_FAILED: the image can't be used: ${why}`;
const iterate = (...chunks: readonly Buffer[]) =>
  Readable.from(chunks)[Symbol.asyncIterator]() as AsyncIterator<Buffer>;

const offsets = { name: 0, mode: 100, uid: 108, size: 124, type: 156, link: 157, magic: 257, prefix: 345 };

/** Builds one tar member: a ustar header with the given fields, followed by the padded content. */
function member(fields: Partial<Record<keyof typeof offsets, string>>, content = ''): Buffer {
  const block = Buffer.alloc(512).fill(' ', 148, 156);
  const all = { type: '0', magic: 'ustar\x0000', size: content.length.toString(8), ...fields };
  for (const [name, offset] of Object.entries(offsets))
    block.write(all[name as keyof typeof offsets] ?? '', offset, 'latin1');
  block.write(`${block.reduce((sum, byte) => sum + byte, 0).toString(8)}\0`, 148, 'latin1');
  return Buffer.concat([block, Buffer.from(content, 'latin1'), Buffer.alloc(-content.length & 511)]);
}

async function read(...chunks: readonly Buffer[]) {
  const entries = [];
  for await (const entry of readTar(iterate(...chunks))) {
    const line = [entry.type, entry.path, entry.link, await text(entry.content)].filter(Boolean).join(' ');
    entries.push({ line, ...readFileMetadata(entry), records: Object.fromEntries(entry.records) });
  }
  return entries;
}

t.test("readTar handles long names, prefixes and legacy entry types as Go's archive/tar does", async (t) => {
  const archive = Buffer.concat([
    member({ name: 'b', prefix: 'a' }, 'x'.repeat(512)),
    member({ name: 'gnu', prefix: 'times', magic: 'ustar  ' }, 'text'),
    member({ type: 'L' }, 'long\xff\0'),
    member({ type: 'K' }, 'target\0'),
    member({ type: '2', name: 'short', link: 'cut', size: '777' }),
    member({ type: 'g' }, '13 path=none\n'),
    member({ type: '\0', name: 'old/' }),
    member({ type: '\0', name: 'old/file' }),
    member({ type: 'x' }, '12 path=pax\n9 size=2\n'),
    member({ type: '7', name: 'ignored', size: '0' }, 'ab'),
    member({ type: 'x' }, '12 path=pax\n26 GNU.sparse.name=sparse\n'),
    member({}),
  ]);
  const lines = [
    `0 a/b ${'x'.repeat(512)}`,
    '0 /gnu text',
    '2 long\xff target',
    '5 /old/',
    '0 /old/file',
    '7 pax ab',
    '0 sparse',
  ];
  const pieces = Array.from({ length: Math.ceil(archive.length / 300) }, (_, i) =>
    archive.subarray(i * 300, i * 300 + 300),
  );
  t.strictSame(
    (await read(Buffer.alloc(0), ...pieces)).map(({ line }) => line),
    lines,
  );
  t.strictSame(await read(Buffer.alloc(512), member({ name: 'after the end' })), []);
});

t.test(
  "readTar reads a tar header's numbers in octal, binary or PAX form, and keeps an extended attribute whose value is empty",
  async (t) => {
    const records = '15 gid=3000000\n7 uid=\n19 SCHILY.xattr.a=\n10 k=a=\nb\n';
    t.strictSame(
      await read(
        member({ type: 'x' }, records),
        member({ name: 'a', mode: ' 104755 ', uid: '\x80\0\0\0\0\x01\0\x02' }),
      ),
      [
        {
          line: '0 /a',
          mode: 0o4755,
          uid: 65_538,
          gid: 3_000_000,
          mtime: 0,
          records: { gid: '3000000', 'SCHILY.xattr.a': '', k: 'a=\nb' },
        },
      ],
    );
  },
);

t.test(
  'readTar rejects a damaged archive and oversized extended headers',
  withMemoryCap(async (t) => {
    const half = member({ type: 'g' }, 'x'.repeat(1 << 19));
    t.equal((await read(half, half, member({}), half, member({}))).length, 2, 'the limit holds for each entry');
    const cases: readonly (readonly [readonly Buffer[], string])[] = [
      [[member({ name: 'a' }).subarray(0, 511)], 'a layer is not a tar archive'],
      [[member({ name: 'a' }).fill('b', 0, 1)], 'a layer is not a tar archive'],
      [[member({ type: 'S' })], 'a layer has an entry of the unknown type "S"'],
      [[member({ size: '1' })], 'a layer ends in the middle of a file'],
      [[half, half, member({ type: 'L' }, 'x')], 'a layer has a tar header of more than 1 MiB'],
      ...['5 a=b\n', 'a=b\n', '7 a=b\nc'].map(
        (one) => [[member({ type: 'x' }, one)], 'a layer has an invalid PAX header'] as const,
      ),
      ...['11 size=-1\n', '9 size=x\n', '11 path=a\0\n'].map(
        (one) => [[member({ type: 'x' }, one), member({})], 'a layer has an invalid tar header'] as const,
      ),
    ];
    for (const [chunks, why] of cases) t.equal(await describeFailure(read(...chunks)), unusable(why));
  }),
);

t.test('formatHeader writes the full path, and keeps only the PAX records that describe the file', async (t) => {
  const header = newHeader('0', '', { mode: 0o640, uid: 1, gid: 2, mtime: 3 });
  const kept = { uid: '1', 'SCHILY.xattr.user.a': 'b', 'GNU.sparse.major': '1', 'GNU.sparse.names': 'x' };
  const records = new Map(
    Object.entries({ ...kept, 'GNU.sparse.name': '/etc', uname: 'root', uids: '1', 'x.uid': '1' }),
  );
  // These path lengths cover the points at which the length prefix of a PAX record gains a digit.
  for (const length of [1, 2, 3, 89, 90, 91, 92]) {
    const path = 'p'.repeat(length);
    const expected = {
      line: `0 ${path}`,
      mode: 0o640,
      uid: 1,
      gid: 0,
      mtime: 0,
      records: { ...kept, path, size: '0' },
    };
    t.strictSame(await read(formatHeader({ ...header, path, records })), [expected]);
  }
});

t.test(
  "resolvePath keeps a path inside its layer, and follows the layer's symlinks in all but the last component",
  async (t) => {
    const chain = Array.from({ length: 41 }, (_, index) => [`l${index}`, `l${index + 1}`] as const);
    const symlinks = new Map([
      ['a/absolute', '/b'],
      ['a/relative', './../../c/d/..'],
      ['long', './'.repeat(2049)],
      ...chain,
    ]);
    const resolve = (path: string) => resolvePath(path, symlinks, () => undefined);
    const cases = {
      '../../a/./x/': 'a/x',
      'a/absolute/x': 'b/x',
      'a/relative/x': 'c/x',
      'a/absolute': 'a/absolute',
      'l1/x': 'l41/x',
      './': '',
    };
    for (const [path, expected] of Object.entries(cases)) t.equal(resolve(path), expected);
    for (const path of ['l0/x', 'long/x'])
      t.equal(await describeFailure(() => resolve(path)), unusable(`its path "${path}" has too many symlinks`));
    t.equal(resolve('p'.repeat(4096)).length, 4096);
    t.equal(
      await describeFailure(() => resolve('p'.repeat(4097))),
      unusable('a layer has a path of more than 4096 bytes'),
    );
  },
);

const named = (names: string): LayerEntry[] => names.split(' ').map((name) => ({ name }));

async function translate(t: Test, entries: readonly LayerEntry[], options: Partial<TranslationOptions> = {}) {
  const files = createPathList(join(createDirectory(t), 'list'));
  const tar = readTar(iterate(await packTar(entries)));
  const { archive, ...layer } = translateLayer(tar, {
    below: [],
    files,
    keepsDevices: false,
    skipped: new Map(),
    ...options,
  });
  const output = await read(await buffer(archive));
  return { ...layer, files, output, lines: output.map(({ line }) => line) };
}

t.test(
  "when an image layer has files in a directory but no entry for the directory, the directory's mode and owner come from the nearest lower layer",
  async (t) => {
    const low = await translate(t, [
      { name: 'a/', mode: 0o700 },
      { name: 'a/b/', mode: 0o711, uid: 5 },
    ]);
    const high = await translate(t, [{ name: './' }, { name: 'a/', mode: 0o750 }]);
    t.strictSame(high.lines, ['5 .', '5 a']);
    const { output } = await translate(t, [{ name: 'a/b/c/file', text: 'text' }], { below: [high, low] });
    t.strictSame(
      output.map(({ line, mode, uid }) => `${line} ${mode.toString(8)} ${uid}`),
      ['0 a/b/c/file text 644 0', '5 a/b/c 755 0', '5 a/b 711 5', '5 a 750 0'],
    );
  },
);

t.test(
  'translateLayer converts OCI whiteouts to overlayfs whiteouts, and adds a whiteout for each lower-layer file in an opaque or recreated directory',
  async (t) => {
    const below = [await translate(t, named('top d/ d/file d/sub/ d/sub/deep d/both/ d/both/old d/again other/file'))];
    const cases = {
      '.wh.top d/.wh.file': ['top', 'd/file'],
      'd/.wh..wh..opq d/both/new d/again': ['d/sub', 'd/file', 'd/both/old'],
      '.wh.d d/both/': ['d/sub', 'd/file', 'd/both/old', 'd/again'],
      '.wh..wh..opq d/both': ['d/sub', 'top', 'd/file', 'd/again', 'other'],
      '.wh.top top': [],
      'd/.wh.file d': [],
      '.wh..wh.plnk .wh. .wh.. d/.wh...': [],
      '.wh...a .wh.a.wh.': ['..a', 'a.wh.'],
    };
    for (const [names, expected] of Object.entries(cases)) {
      const { whiteouts, output } = await translate(t, named(names), { below });
      const devices = output.flatMap(({ line, mode }) => (line.startsWith('3 ') && mode === 0 ? line.slice(2) : []));
      t.strictSame(
        [whiteouts, devices, output.some(({ line }) => line.includes('/.wh.'))],
        [expected, expected, false],
        names,
      );
    }
  },
);

t.test('translateLayer keeps devices and their hard links only if keepsDevices is set', async (t) => {
  const entries: LayerEntry[] = [
    { name: 'char', type: 'character-device' },
    { name: 'disk', type: 'block-device' },
    { name: 'hard', type: 'link', linkname: '../char' },
    { name: 'soft', type: 'symlink', linkname: 'char' },
    { name: '.', text: 'a file in place of the root' },
  ];
  t.strictSame((await translate(t, entries)).lines, ['2 soft char']);
  t.strictSame((await translate(t, entries, { keepsDevices: true })).lines, [
    '3 char',
    '4 disk',
    '1 hard char',
    '2 soft char',
  ]);
});

t.test(
  'translateLayer finds the directories and symlinks that a later entry of the same image layer replaces, and can omit them in a second pass',
  async (t) => {
    const entries: LayerEntry[] = [
      ...named('d/ d/old d/ d'),
      { name: 'l', type: 'symlink', linkname: 'x' },
      ...named('l/through l/ l/new'),
    ];
    const { replacements } = await translate(t, entries);
    t.strictSame(Object.fromEntries(replacements), { d: 3, l: 6 });
    t.strictSame((await translate(t, entries, { skipped: replacements })).lines, [
      '0 d',
      '0 x/through',
      '5 l',
      '0 l/new',
      '5 x',
    ]);
  },
);

t.test("translateLayer limits the index of an image's directories, symlinks and whiteouts to 128 MiB", async (t) => {
  const metadata = { mode: 0, uid: 0, gid: 0, mtime: 0 };
  // Each path counts (length + 64) * depth / 16 bytes toward the index's limit of 128 MiB. This path uses all but 1 KiB
  // of the limit.
  const path = `${'d/'.repeat(16 * 1024 - 1)}`.padEnd((128 << 10) - 65, 'x');
  const below: LayerEntries[] = [{ directories: new Map([[path, metadata]]), files: Readable.from([]) }];
  const many = (count: number, entry: (index: number) => LayerEntry) =>
    translate(
      t,
      Array.from({ length: count }, (_, i) => entry(i)),
      { below },
    );
  const kinds = [
    (i: number) => ({ name: `${i}/` }),
    (i: number) => ({ name: `.wh.${i}` }),
    (i: number) => ({ name: `${i}`, type: 'symlink', linkname: 'x' }) as const,
  ];
  for (const kind of kinds) {
    await many(14, kind);
    t.equal(
      await describeFailure(many(16, kind)),
      unusable('it has too many directories and symlinks, or their paths are too long'),
    );
  }
  t.equal((await many(20, (i) => ({ name: `${i}` }))).lines.length, 20, 'files do not count');
});

t.test('a PathList is flushed to its file in chunks, and its paths are read back byte for byte', async (t) => {
  const file = join(createDirectory(t, { list: 'old\0' }), 'list');
  const [list, paths] = [createPathList(file), ['\xff\n', 'x'.repeat(70_000), 'last']];
  for (const path of paths) list.add(path);
  t.strictSame(await Readable.from(readPathList(file)).toArray(), paths.slice(0, 2));
  t.strictSame(await Readable.from(list).toArray(), paths);
  t.strictSame(
    await Readable.from(splitStream(Readable.from(['a\n\nb', 'c\nd'].map((one) => Buffer.from(one))), '\n')).toArray(),
    ['a', '', 'bc'],
  );
});

t.test('writeWithBackpressure waits on a full stream until it drains or closes', async (t) => {
  const stream = new PassThrough({ highWaterMark: 4 });
  await writeWithBackpressure(stream, Buffer.from('a'));
  const empty = (): void => {
    while (stream.readableLength > 0) stream.read();
  };
  for (const relieve of [empty, () => stream.destroy()]) {
    const feeding = writeWithBackpressure(stream, Buffer.alloc(100)).then(() => 'fed');
    t.equal(await Promise.race([feeding, setImmediate('waiting')]), 'waiting');
    relieve();
    await feeding;
    t.strictSame([stream.listenerCount('drain'), stream.listenerCount('close')], [0, 0]);
  }
  await writeWithBackpressure(stream, Buffer.from('a'));
});

t.test('readImageFile reads a file as overlayfs would show it, and never from outside the image', async (t) => {
  const root = createDirectory(t, { outside: 'secret' });
  writeFiles(root, {
    'low/etc/low': 'low',
    'low/etc/both': 'low',
    'low/hidden/file': 'low',
    'middle/hidden': '',
    'high/hidden/other': '',
    'high/etc/both': 'high',
    'high/etc/absolute': { link: '/etc/low' },
    'high/etc/relative': { link: '../../../etc/../etc/both' },
    'high/escape': { link: '../outside' },
    'high/loop': { link: 'loop' },
    'high/large': Buffer.alloc((16 << 20) + 1),
  });
  const layers = ['low', 'middle', 'high'].map((name) => join(root, name));
  const found = { '/etc/low': 'low', '/etc/both': 'high', '/etc/absolute': 'low', '/etc/relative': 'high' };
  for (const [path, content] of Object.entries(found)) t.equal(readImageFile(layers, path), content, path);
  for (const path of ['/hidden/file', '/escape', '/loop', '/etc', '/etc/low/x', '/absent', '/large'])
    t.equal(readImageFile(layers, path).length, 0, path);
});
