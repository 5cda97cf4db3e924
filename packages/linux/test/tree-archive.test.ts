import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { codeOf } from '@flotilla/base';
import { measureTree, packTree, removeTree, unpackTree } from '@flotilla/linux';
import t, { type Test } from 'tap';

const skip = process.platform !== 'linux' && 'needs Linux';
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

async function unpack(directory: string, archive: Buffer): Promise<void> {
  const tar = unpackTree(directory, signal);
  await tar.write(archive);
  await tar.finish();
}

void t.test('a tree that was unpacked gives the same archive again', { skip }, async (t) => {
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
});

void t.test(
  'a subdirectory can be the root of an archive, unless it is a link out of the tree',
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

void t.test('an archive that was cut between two files is refused', { skip }, async (t) => {
  const make = directories(t);
  const archive = await buffer(packTree(make('volume', { a: 'a', b: 'b' }), signal));
  // The directory's header, and one file's header and content.
  await t.rejects(unpack(make('copy'), archive.subarray(0, 3 * 512)), /the archive is incomplete/);
});

void t.test('a hostile archive writes nothing outside its directory', { skip }, async (t) => {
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

void t.test('a directory that is swapped for a symlink does not lead the reader outside', { skip }, async (t) => {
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
        if (codeOf(error) !== 'ARCHIVE_FAILED') throw error;
      }
    }
  } finally {
    pod.kill();
    await once(pod, 'exit');
  }
  t.notOk(seen.includes('SECRET'));
});
