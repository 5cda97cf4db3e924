/**
 * Tests the functions that replace files atomically: `writeFileAtomically`, `writeFileDurably` and `writeOutputFile`.
 */
import {
  closeSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { once } from 'node:events';
import { join } from 'node:path';
import t from 'tap';
import { writeFileAtomically, writeFileDurably, writeOutputFile } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { until } from '@flotilla/base/test/support/until';

type Write = (file: string, content: string, options?: { mode?: number; temporary?: string }) => Promise<void>;

const writers: Record<string, Write> = {
  writeFileAtomically: async (file, content, options) => writeFileAtomically(file, content, options),
  'writeFileAtomically with flush': async (file, content, options) =>
    writeFileAtomically(file, content, { ...options, flush: true }),
  writeFileDurably,
};

for (const [name, write] of Object.entries(writers)) {
  t.test(`${name} replaces a file while a reader that already opened it still sees the old content`, async (t) => {
    const directory = t.testdir({ file: 'old' });
    const file = join(directory, 'file');
    const reader = openSync(file, 'r');
    t.teardown(() => closeSync(reader));
    await write(file, 'new');
    t.equal(readFileSync(file, 'utf8'), 'new');
    t.equal(readFileSync(reader, 'utf8'), 'old');
    t.strictSame(readdirSync(directory), ['file']);
  });

  t.test(`${name} creates the file with mode 0600 unless another mode is given`, async (t) => {
    const file = join(t.testdir({ file: 'old' }), 'file');
    await write(file, 'secret');
    t.equal(statSync(file).mode & 0o777, 0o600);
    await write(file, 'script', { mode: 0o700 });
    t.equal(statSync(file).mode & 0o777, 0o700);
  });

  t.test(`${name} does not follow a symbolic link at the target path or the temporary path`, async (t) => {
    const directory = t.testdir({ victim: 'untouched' });
    const [file, temporary] = [join(directory, 'file'), join(directory, 'file.part')];
    for (const link of [file, temporary]) symlinkSync('victim', link);
    await write(file, 'new', { temporary });
    t.equal(readFileSync(join(directory, 'victim'), 'utf8'), 'untouched');
    t.equal(readFileSync(file, 'utf8'), 'new');
    t.strictSame(readdirSync(directory).sort(), ['file', 'victim']);
  });

  t.test(`${name} leaves no temporary file if the rename fails`, async (t) => {
    const directory = t.testdir();
    mkdirSync(join(directory, 'file'));
    await t.rejects(write(join(directory, 'file'), 'new'), { code: 'EISDIR' });
    t.strictSame(readdirSync(directory), ['file']);
  });
}

t.test('writeFileDurably replaces the file only after the content stream has ended', async (t) => {
  const file = join(t.testdir({ file: 'old' }), 'file');
  async function* chunks(): AsyncGenerator<Buffer> {
    yield Buffer.from('first ');
    t.equal(readFileSync(file, 'utf8'), 'old');
    yield Buffer.from('second');
  }
  await writeFileDurably(file, chunks());
  t.equal(readFileSync(file, 'utf8'), 'first second');
});

t.test('writeFileDurably keeps the old file and leaves no temporary file if the content stream fails', async (t) => {
  const directory = t.testdir({ file: 'old' });
  async function* chunks(): AsyncGenerator<Buffer> {
    yield Buffer.from('first');
    throw new Error('connection lost');
  }
  await t.rejects(writeFileDurably(join(directory, 'file'), chunks()), { message: 'connection lost' });
  t.equal(readFileSync(join(directory, 'file'), 'utf8'), 'old');
  t.strictSame(readdirSync(directory), ['file']);
});

t.test(
  'after concurrent writeFileDurably calls on one file, the file holds the complete content of one of them',
  async (t) => {
    const file = join(t.testdir(), 'file');
    await Promise.all([writeFileDurably(file, 'aaaa'), writeFileDurably(file, Buffer.from('bb'))]);
    t.match(readFileSync(file, 'utf8'), /^(aaaa|bb)$/);
  },
);

async function* chunks(text: string, failure?: Error): AsyncGenerator<Buffer> {
  yield Buffer.from(text);
  if (failure) throw failure;
}

t.test(
  'writeOutputFile replaces a file only with complete content, including when the path is a symbolic link',
  async (t) => {
    const directory = t.testdir({ real: { file: 'old' } });
    const at = (name: string): string => join(directory, name);
    symlinkSync('real/file', at('link'));
    symlinkSync(at('link'), at('chain'));
    symlinkSync('real/new', at('dangling'));
    for (const name of ['real/file', 'link', 'chain', 'dangling'])
      await t.rejects(writeOutputFile(at(name), chunks('part', new Error('broken'))), { message: 'broken' });
    t.strictSame([readdirSync(at('real')), readFileSync(at('real/file'), 'utf8')], [['file'], 'old']);
    for (const name of ['chain', 'dangling']) await writeOutputFile(at(name), chunks(name));
    t.strictSame(
      [readlinkSync(at('link')), readFileSync(at('real/file'), 'utf8'), readFileSync(at('real/new'), 'utf8')],
      ['real/file', 'chain', 'dangling'],
    );
  },
);

t.test('writeOutputFile appends to a file descriptor path or a device instead of replacing it', async (t) => {
  const file = join(t.testdir({ log: 'earlier ' }), 'log');
  const descriptor = openSync(file, 'a');
  t.teardown(() => closeSync(descriptor));
  await writeOutputFile(`/dev/fd/${descriptor}`, chunks('later'));
  await writeOutputFile('/dev/null', chunks('nothing'));
  t.strictSame([readFileSync(file, 'utf8'), statSync('/dev/null').isCharacterDevice()], ['earlier later', true]);
});

t.test('writeOutputFile leaves no temporary file behind if its process group is killed', async (t) => {
  const directory = t.testdir({ file: 'old' });
  const script = `
    const { writeOutputFile } = await import(${JSON.stringify(import.meta.resolve('@flotilla/base'))});
    await writeOutputFile(process.argv[1], (async function* () {
      yield Buffer.from('secret');
      console.log('written');
      yield* process.stdin;
    })());`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', script, join(directory, 'file')], {
    stdio: ['pipe', 'pipe', 'inherit'],
    detached: true,
  });
  await once(child.stdout, 'data');
  t.equal(readdirSync(directory).length, 2);
  process.kill(-Number(child.pid), 'SIGKILL');
  await until(() => readdirSync(directory).length === 1);
  t.equal(readFileSync(join(directory, 'file'), 'utf8'), 'old');
});
