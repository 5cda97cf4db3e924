/** Tests the builder's in-memory file trees: wildcards, ignore files, the build context and archives. */
import { execFileSync } from 'node:child_process';
import { readdirSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { createDirectory, describeFailure, onLinux } from '@flotilla/base/test/support/bench';
import {
  type ListedEntry,
  applyListing,
  listArchive,
  readContent,
  writeEntries,
} from '../../dist/build/files/archives.js';
import { openContext, readBuildFile } from '../../dist/build/files/context.js';
import { glob, parseIgnoreRules } from '../../dist/build/files/patterns.js';
import {
  type FileNode,
  fromLatin1,
  newDirectory,
  nodeAt,
  putInTree,
  resolveInTree,
  walkTree,
} from '../../dist/build/files/tree.js';
import { type Files, writeFiles } from '../support/build-files.ts';
import { type LayerEntry, packTar } from '../support/image-bench.ts';
import { sha256 } from '../support/library.ts';

const listPaths = (root: FileNode) => [...walkTree(root)].map(([path]) => fromLatin1(path));

function openFiles(t: Test, files: Files, ignored: readonly string[] = []) {
  const directory = createDirectory(t);
  writeFiles(directory, files);
  return { directory, root: openContext(directory, parseIgnoreRules(ignored)) };
}

t.test("glob supports the wildcards of Go's filepath.Match, and ** for any number of directories", async (t) => {
  const names = ['a.go', 'ab.go', 'axgo', 'b+.c', 'ü.c', '*.c', 'src/m.go', 'src/deep/n.go'];
  const { root } = openFiles(t, {
    ...Object.fromEntries(names.map((name) => [name, ''])),
    link: { link: 'src' },
    dead: { link: 'none' },
  });
  const cases = {
    '*.go': ['a.go', 'ab.go'],
    '?.?': ['*.c', 'ü.c'],
    '[a-b]?.*': ['ab.go', 'b+.c'],
    '[^a*]*.c': ['b+.c', 'ü.c'],
    '\\*.?': ['*.c'],
    'b+*': ['b+.c'],
    '**/?.go': ['a.go', 'src/deep/n.go', 'src/m.go'],
    '*/m.go': ['src/m.go'],
    '/../link/*.go': ['link/m.go'],
    'ü.c': ['ü.c'],
    'de*': [],
    'absent/*': [],
    '.': [''],
  };
  for (const [pattern, expected] of Object.entries(cases))
    t.strictSame(glob(root, pattern, true).map(fromLatin1), expected, pattern);
  t.equal(await describeFailure(() => glob(root, '[z-a]', true)), 'INSTRUCTION_FAILED: invalid pattern [z-a]');
});

t.test(
  'the last .dockerignore line that matches a path or one of its parent directories decides whether the path is ignored',
  async (t) => {
    const files = ['#a', 'a.md', 'docs/a.md', 'docs/keep/b.txt', 'docs/other/c.txt', 'docs2/d'];
    const cases: readonly (readonly [readonly string[], string])[] = [
      [['#a', '  ', ' /docs/ '], '#a a.md docs2 docs2/d'],
      [['*', '! *.md'], 'a.md'],
      [['!a.md', '*'], ''],
      [['*', '!docs/keep'], 'docs docs/keep docs/keep/b.txt'],
      [['*', '!d*/*/?.txt', 'docs/x/../keep'], 'docs docs/other docs/other/c.txt'],
      [['**', '!**/*.md'], 'a.md docs docs/a.md'],
      [['docs**', '?a', 'a?md'], ''],
      [['**/*.*', 'docs?d', '*/keep'], '#a docs docs/other docs2 docs2/d'],
    ];
    const { directory } = openFiles(t, Object.fromEntries(files.map((name) => [name, ''])));
    for (const [lines, expected] of cases)
      t.equal(listPaths(openContext(directory, parseIgnoreRules(lines))).join(' '), expected, lines.join(', '));
    const { mayKeepBelow } = parseIgnoreRules(['!early/x', '*', 'plain/x', '!docs/keep/x']);
    t.strictSame(['docs', 'docs/keep', 'docs/other', 'early', 'plain'].map(mayKeepBelow), [
      true,
      true,
      false,
      false,
      false,
    ]);
  },
);

t.test('resolveInTree resolves symlinks as if the tree were the root directory', async (t) => {
  const links = { 'a/absolute': '/b', 'a/relative': '../b/c', up: '../../..', loop: 'loop' };
  const { root } = openFiles(t, {
    'b/c/file': '',
    ...Object.fromEntries(Object.entries(links).map(([name, link]) => [name, { link }])),
  });
  const cases = {
    'a/absolute/c/file': ['b/c/file', '0'],
    'a/relative/..': ['b', '5'],
    'up/./b': ['b', '5'],
    '/': ['', '5'],
    'a/new/deep': ['a/new/deep', undefined],
    'b/c/file/x': ['b/c/file/x', undefined],
  };
  for (const [path, expected] of Object.entries(cases))
    t.strictSame([resolveInTree(root, path).path, resolveInTree(root, path).node?.type], expected);
  t.throws(() => resolveInTree(root, 'loop'), { message: 'too many levels of symbolic links in loop' });
  t.equal(nodeAt(root, 'a/absolute/c'), undefined);
  putInTree(root, 'b/c/file/x', newDirectory());
  putInTree(root, 'b', newDirectory({ mode: 0o700 }));
  t.strictSame(
    [nodeAt(root, 'b')?.mode, nodeAt(root, 'b/c/file/x')?.mode],
    [0o700, 0o755],
    'a directory keeps its children',
  );
});

t.test(
  'files in the build context are owned by root, and reading one fails if it has changed during the build',
  onLinux,
  async (t) => {
    const large = 'x'.repeat((1 << 20) + 5);
    const { directory, root } = openFiles(t, { large, changed: 'old', cut: 'long', tool: { text: '', mode: 0o4750 } });
    execFileSync('mkfifo', [join(directory, 'pipe')]);
    utimesSync(join(directory, 'tool'), 1000.9, 1000.9);
    t.strictSame(listPaths(root), ['changed', 'cut', 'large', 'tool']);
    t.hasStrict(nodeAt(root, 'tool'), { mode: 0o4750, uid: 0, gid: 0, mtime: 1000 });
    const descriptors = readdirSync('/proc/self/fd').length;
    t.strictSame(
      ['large', 'changed'].map((name) => nodeAt(root, name)?.content?.digest()),
      [sha256(large), sha256('old')],
    );
    writeFiles(directory, { changed: 'new', cut: '' });
    for (const name of ['changed', 'cut']) {
      const { content } = nodeAt(root, name) ?? {};
      await t.rejects(async () => content && text(readContent(content)), {
        message: `${directory}/${name} has changed during the build`,
      });
    }
    t.equal(readdirSync('/proc/self/fd').length, descriptors);
  },
);

t.test(
  'readBuildFile reads a Dockerfile that is a symlink within the build context, or that is located outside the context',
  async (t) => {
    const { directory } = openFiles(t, {
      'in/real': '\uFEFFa\uFEFF',
      'in/link': { link: 'real' },
      out: { link: 'in/real' },
    });
    const read = (name: string) => readBuildFile(join(directory, name), join(directory, 'in'));
    t.strictSame(['in/link', 'out', 'in/absent'].map(read), ['a\uFEFF', 'a\uFEFF', undefined]);
    t.equal(readBuildFile('/dev/null', directory), '');
  },
);

async function listEntries(t: Test, bytes: Buffer) {
  const archive = join(createDirectory(t), 'layer.tar');
  writeFileSync(archive, bytes);
  const entries: ListedEntry[] = [];
  for await (const entry of listArchive(archive)) entries.push(entry);
  return { archive, entries };
}

async function applyLayers(t: Test, ...layers: readonly (readonly LayerEntry[])[]): Promise<FileNode> {
  const root = newDirectory();
  for (const layer of layers) applyListing(root, await listEntries(t, await packTar(layer)));
  return root;
}

t.test("applyListing applies a layer's whiteouts to lower layers, but not to the layer's own files", async (t) => {
  const root = await applyLayers(
    t,
    ['gone/file', 'opaque/old', 'kept/old', 'kept/gone'].map((name) => ({ name })),
    ['opaque/new', '.wh.gone', 'opaque/.wh..wh..opq', 'kept/', 'kept/.wh.gone', 'no/.wh.x', 'no/.wh..wh..opq'].map(
      (name) => ({ name }),
    ),
  );
  t.strictSame(listPaths(root), ['kept', 'kept/old', 'opaque', 'opaque/new']);
  const replaced = await applyLayers(t, [
    { name: 'a', type: 'symlink', linkname: 'b' },
    { name: 'a/' },
    { name: 'a/file' },
  ]);
  t.strictSame(listPaths(replaced), ['a', 'a/file']);
  await t.rejects(applyLayers(t, [{ name: 'dir/' }, { name: 'hard', type: 'link', linkname: 'dir' }]), {
    message: 'the hard link hard has no target in its archive',
  });
});

t.test(
  'writeEntries preserves owners, extended attributes, devices and hard links when copying between archives',
  async (t) => {
    const pax = { 'SCHILY.xattr.user.note': 'kept', comment: 'dropped' };
    const root = await applyLayers(t, [
      { name: 'unused', text: 'x'.repeat(600) },
      { name: 'file', text: 'content', uid: 5, gid: 6, mode: 0o4711, mtime: new Date(7000), pax } as LayerEntry,
      { name: 'hard', type: 'link', linkname: './file' },
      { name: 'null', type: 'character-device', devmajor: 1, devminor: 3 },
      { name: 'soft', type: 'symlink', linkname: '../file' },
    ]);
    const placed = [...walkTree(root, (path) => path === 'unused')];
    const written = await buffer(writeEntries(placed));
    const { entries } = await listEntries(t, written);
    const plain = { size: 0, mode: 0o644, uid: 0, gid: 0, mtime: 0 };
    const ofFile = { mode: 0o4711, uid: 5, gid: 6, mtime: 7, records: [['SCHILY.xattr.user.note', 'kept']] };
    t.strictSame(
      entries.map(({ device, ...entry }) =>
        device === undefined ? entry : { ...entry, device: device.match(/[1-9]/g) },
      ),
      [
        { path: 'null', type: '3', ...plain, device: ['1', '3'] },
        { path: 'soft', type: '2', ...plain, link: '../file' },
        { path: 'file', type: '0', size: 7, ...ofFile, digest: sha256('content') },
        { path: 'hard', type: '1', size: 0, ...ofFile, link: 'file' },
      ],
    );
    t.ok(written.subarray(-1024).equals(Buffer.alloc(1024)), 'the archive has its end marker');
    const { content } = nodeAt(root, 'hard') ?? {};
    t.strictSame([content?.digest(), content && (await text(readContent(content)))], [sha256('content'), 'content']);
    if (typeof content?.source === 'object') writeFileSync(content.source.archive, '');
    await t.rejects(buffer(writeEntries(placed)), { message: /layer.tar is damaged$/ });
  },
);
