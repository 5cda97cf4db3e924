/**
 * Tests packing, unpacking, checksumming and measuring directory trees with `tar`, including hostile archives and
 * symlink races.
 */
import { execFileSync, spawn } from 'node:child_process';
import { getEventListeners, once } from 'node:events';
import {
  appendFileSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { errorCodeOf } from '@flotilla/base';
import { checksumTree, isEmptyArchive, measureTree, packTree, removeTree, syncTree, unpackTree } from '@flotilla/linux';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';

const skip = needs('Linux', 'GNU tar').skip;
const { signal } = new AbortController();

/** Returns a function that creates a directory with files. */
function directories(t: Test): (name: string, files?: Readonly<Record<string, string>>) => string {
  const root = mkdtempSync(join(tmpdir(), 'flotilla-archive-test-'));
  t.teardown(() => removeTree(root));
  return (name, files = {}) => {
    mkdirSync(join(root, name), { recursive: true });
    for (const [file, text] of Object.entries(files)) writeFileSync(join(root, name, file), text);
    return join(root, name);
  };
}

async function unpack(directory: string, archive: Buffer): Promise<string> {
  const tar = unpackTree(directory, signal);
  await tar.write(archive);
  return tar.finish();
}

void t.test(
  'packing a directory tree, unpacking it and packing the copy produces two identical archives',
  { skip },
  async (t) => {
    const make = directories(t);
    const volume = make('volume', { z: 'last', a: 'first', ['long'.repeat(50)]: '' });
    make('volume/deep', { 'ü\n': 'odd' });
    linkSync(join(volume, 'a'), join(volume, 'deep/hard'));
    symlinkSync('/etc/passwd', join(volume, 'deep/absolute'));
    symlinkSync('../a', join(volume, 'deep/relative'));
    execFileSync('mkfifo', [join(volume, 'pipe')]);
    for (const directory of [volume, join(volume, 'deep')]) utimesSync(directory, 1_000, 1_000);
    const archive = await buffer(packTree(volume, signal));
    const copy = make('copy');
    t.match(await measureTree(copy, signal), { hasFiles: false });
    await unpack(copy, archive);
    t.ok(archive.equals(await buffer(packTree(copy, signal))));
    t.match(await measureTree(copy, signal), { hasFiles: true });
  },
);

void t.test(
  "packTree can use a subdirectory as the archive's root, unless it is a symlink that leaves the tree",
  { skip },
  async (t) => {
    const make = directories(t);
    const [volume, inner] = [make('volume', { live: 'torn' }), make('volume/backup', { copy: 'whole' })];
    symlinkSync(make('outside', { secret: 'kept' }), join(volume, 'link'));
    t.ok((await buffer(packTree(volume, signal, 'backup'))).equals(await buffer(packTree(inner, signal))));
    for (const name of ['link', '..', 'absent'])
      await t.rejects(buffer(packTree(volume, signal, name)), /there is no directory \S+ at its top/);
  },
);

void t.test('unpackTree rejects an archive that was truncated between two files', { skip }, async (t) => {
  const make = directories(t);
  const archive = await buffer(packTree(make('volume', { a: 'first', b: 'second' }), signal));
  const endOfFirstFile = archive.indexOf('first') + 512;
  await t.rejects(unpack(make('copy'), archive.subarray(0, endOfFirstFile)), /the archive is incomplete/);
});

void t.test(
  'a sparse file keeps its holes through packTree and unpackTree, and checksumTree does not depend on holes',
  { skip },
  async (t) => {
    const make = directories(t);
    const [volume, copy, dense] = [make('volume', { disk: 'start' }), make('copy'), make('dense')];
    truncateSync(join(volume, 'disk'), 8 * 2 ** 20);
    appendFileSync(join(volume, 'disk'), 'end');
    const archive = await buffer(packTree(volume, signal));
    t.ok(archive.length < 2 ** 20);
    t.ok(archive.equals(await buffer(packTree(volume, signal))), 'a second archive has the same bytes');
    await unpack(copy, archive);
    t.ok(statSync(join(copy, 'disk')).blocks * 512 < 2 ** 20);
    execFileSync('cp', ['-a', '--sparse=never', `${volume}/.`, dense]);
    const checksum = await checksumTree(volume, signal);
    t.same([await checksumTree(copy, signal), await checksumTree(dense, signal)], [checksum, checksum]);
    appendFileSync(join(copy, 'disk'), '!');
    t.not(await checksumTree(copy, signal), checksum);
  },
);

/**
 * Returns an archive of one file with the given extended attributes. Node.js cannot set attributes on a file, so they
 * are patched into the pax header.
 */
function archiveWithAttributes(source: string, attributes: Readonly<Record<string, Buffer>>): Buffer {
  const placeholder = (value: Buffer, index: number): string => 'XYZ'.charAt(index).repeat(value.length);
  const entries = Object.entries(attributes);
  const options = entries.map(([name, value], i) => `--pax-option=SCHILY.xattr.${name}:=${placeholder(value, i)}`);
  const archive = execFileSync('tar', ['--format=posix', ...options, '-cf', '-', 'file'], { cwd: source });
  for (const [i, [, value]] of entries.entries()) value.copy(archive, archive.indexOf(`=${placeholder(value, i)}`) + 1);
  return archive;
}

void t.test(
  'tree archives keep extended attributes and ACLs, except machine-specific ones such as security labels',
  { skip },
  async (t) => {
    const make = directories(t);
    // A binary POSIX ACL: the version, followed by the entries for owner, group, mask and other.
    const acl = Buffer.from('0200000001000600ffffffff04000400ffffffff10000400ffffffff20000400ffffffff', 'hex');
    const attributes = {
      'user.note': Buffer.from('kept'),
      'system.posix_acl_access': acl,
      'security.label': Buffer.from('any'),
    };
    const [source, volume] = [make('source', { file: '' }), make('volume')];
    t.equal(await unpack(volume, archiveWithAttributes(source, attributes)), '');
    const archive = await buffer(packTree(volume, signal));
    t.ok(archive.includes('user.note=kept'));
    t.ok(archive.includes(acl));
    t.notOk(execFileSync('tar', ['--xattrs', '-cf', '-', 'file'], { cwd: volume }).includes('security.label'));
    const invalid = archiveWithAttributes(source, { 'system.posix_acl_access': Buffer.from('no ACL') });
    t.match(await unpack(make('refusing'), invalid), /posix_acl_access/, 'an attribute that is lost is reported');
  },
);

void t.test('isEmptyArchive recognizes the archive of an empty directory', { skip }, async (t) => {
  const make = directories(t);
  const [empty, withFile] = [make('empty'), make('with file', { file: '' })];
  // Try both header layouts: `tar` writes a pax header only for a modification time with a fractional part.
  for (const seconds of [1_000, 1_000.5]) {
    for (const directory of [empty, withFile]) utimesSync(directory, seconds, seconds);
    t.ok(isEmptyArchive(await buffer(packTree(empty, signal))));
    t.notOk(isEmptyArchive(await buffer(packTree(withFile, signal))));
  }
  t.notOk(isEmptyArchive(Buffer.alloc(512)), 'the first header alone proves nothing');
});

void t.test('unpackTree writes nothing outside its directory for a hostile archive', { skip }, async (t) => {
  const make = directories(t);
  const outside = make('outside', { secret: 'kept' });
  const source = make('source', { file: 'attack', original: '' });
  symlinkSync(outside, join(source, 'absolute'));
  symlinkSync('../outside', join(source, 'relative'));
  symlinkSync(join(outside, 'secret'), join(source, 'direct'));
  linkSync(join(source, 'original'), join(source, 'hard'));
  const attacks: Readonly<Record<string, readonly string[]>> = {
    'through an absolute symlink': ['--transform=s,^file,absolute/secret,', 'absolute', 'file'],
    'through a relative symlink': ['--transform=s,^file,relative/secret,', 'relative', 'file'],
    'over a symlink': ['--transform=s,^file,direct,', 'direct', 'file'],
    'with a name that climbs': ['--transform=s,^file,../outside/secret,', 'file'],
    'with an absolute name': [`--transform=s,^file,${outside}/secret,`, 'file'],
    'with a hard link': [
      `--transform=s,^original,${outside}/secret,RS`,
      '--transform=s,^file,hard,',
      'original',
      'hard',
      'file',
    ],
  };
  for (const [attack, args] of Object.entries(attacks)) {
    const archive = execFileSync('tar', ['-cPf', '-', ...args], { cwd: source });
    await Promise.allSettled([unpack(make(attack), archive)]);
    t.same([readdirSync(outside), readFileSync(join(outside, 'secret'), 'utf8')], [['secret'], 'kept'], attack);
  }
});

void t.test(
  'packTree reads nothing outside the tree while a directory is being swapped with a symlink',
  { skip },
  async (t) => {
    const make = directories(t);
    const names = Array.from({ length: 50 }, (_, index) => `file-${index}`);
    const filled = (text: string) => Object.fromEntries(names.map((name) => [name, text]));
    const volume = make('volume');
    make('volume/directory', filled('harmless'));
    symlinkSync(make('outside', filled('SECRET')), join(volume, 'link'));
    const swap = `const { renameSync: mv } = require('node:fs'); console.log();
    for (;;) { mv('directory', 'away'); mv('link', 'directory'); mv('directory', 'link'); mv('away', 'directory'); }`;
    const pod = spawn(process.execPath, ['-e', swap], { cwd: volume });
    await once(pod.stdout, 'data');
    let seen = '';
    try {
      for (let round = 0; round < 40 || !seen.includes('harmless'); round++) {
        try {
          for await (const chunk of packTree(volume, signal)) seen += chunk.toString('latin1');
        } catch (error) {
          if (errorCodeOf(error) !== 'ARCHIVE_FAILED') throw error;
        }
      }
    } finally {
      pod.kill();
      await once(pod, 'exit');
    }
    t.notOk(seen.includes('SECRET'));
  },
);

void t.test('measureTree reports the same size as du', { skip }, async (t) => {
  const volume = directories(t)('volume', { 'a file with a long name': 'x'.repeat(100_000) });
  await syncTree(volume, signal);
  const bytes = Number.parseInt(execFileSync('du', ['-sB1', volume], { encoding: 'utf8' }), 10);
  t.strictSame(await measureTree(volume, signal), { bytes, hasFiles: true });
  t.strictSame(getEventListeners(signal, 'abort'), []);
});

void t.test(
  "tree archive functions fail with the program's error output for a missing directory or a damaged archive",
  { skip },
  async (t) => {
    const make = directories(t);
    const absent = join(make('volume'), 'absent');
    const failure = { code: 'ARCHIVE_FAILED', message: /cd.*absent.*$/ };
    await t.rejects(buffer(packTree(absent, signal)), failure);
    await t.rejects(measureTree(absent, signal), failure);
    await t.rejects(syncTree(absent, signal), { message: /^the files were not written to the disk: .*absent/ });
    const tar = unpackTree(absent, signal);
    await tar.ended;
    await t.rejects(tar.write(Buffer.alloc(512)), failure);
    await t.rejects(unpack(make('copy'), Buffer.alloc(20_480, 'text')), { message: /not look like a tar archive/ });
  },
);

void t.test(
  'packTree returns a warning, and does not fail, if a file changes while it is packed',
  { skip },
  async (t) => {
    const volume = directories(t)('volume', { log: 'x'.repeat(4 << 20) });
    const readRest = async (archive: AsyncGenerator<Buffer, string>): Promise<string> => {
      for (let next = await archive.next(); ; next = await archive.next()) if (next.done) return next.value;
    };
    t.equal(await readRest(packTree(volume, signal)), '');
    const archive = packTree(volume, signal);
    await archive.next();
    appendFileSync(join(volume, 'log'), 'more');
    t.equal(await readRest(archive), 'tar: ./log: file changed as we read it');
  },
);

void t.test('unpackTree kills tar when its signal is aborted', { skip }, async (t) => {
  const make = directories(t);
  t.throws(() => unpackTree(make('copy'), AbortSignal.abort()), { name: 'AbortError' });
  const stop = new AbortController();
  const tar = unpackTree(make('copy'), stop.signal);
  stop.abort();
  await tar.ended;
  await t.rejects(tar.finish(), { code: 'ARCHIVE_FAILED', message: 'the operation was interrupted' });
});

void t.test(
  'checksumTree skips a hole of a terabyte, but notices the size of the hole and the data after it',
  { skip },
  async (t) => {
    const volume = directories(t)('volume');
    const file = join(volume, 'disk');
    const checksums = new Set<string>();
    for (const [offset, text, size] of [
      [0, 'a', 9000],
      [0, 'a', 9000],
      [0, 'b', 9000],
      [4096, 'a', 9000],
      [0, 'a', 9001],
    ] as const) {
      writeFileSync(file, 'start');
      truncateSync(file, 2 ** 40 + offset);
      appendFileSync(file, text);
      truncateSync(file, 2 ** 40 + size);
      utimesSync(file, 1, 1);
      checksums.add(await checksumTree(volume, signal));
    }
    t.equal(checksums.size, 4);
  },
);
