/** Tests that the bundled scripts meet the requirements of the V8 code cache, and that they use the cache. */
import { execFile } from 'node:child_process';
import { readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { createDirectory } from '@flotilla/base/test/support/bench';
import t from 'tap';

const run = promisify(execFile);
const bundle = fileURLToPath(new URL('../dist/bundle/', import.meta.url));

t.test('each flotilla subcommand saves a separate code cache file', async (t) => {
  const base = createDirectory(t);
  const env = { ...process.env, TMPDIR: base };
  for (const word of ['example', 'help']) await run(process.execPath, [join(bundle, 'start.cjs'), word], { env });
  t.strictSame(
    (await readdir(join(base, `flotilla-code-${process.getuid?.() ?? 0}`)))
      .map((name) => name.replace(/-.*/, ''))
      .sort(),
    ['example', 'help'],
  );
});

t.test('the chunks are ASCII, and have no dynamic imports', async (t) => {
  const text = await readFile(join(bundle, 'programs.chunks'), 'latin1');
  t.notOk(/\bimport\(/.test(text), 'code from the cache could not import dynamically');
  t.notOk(/[\u0080-\u00ff]/.test(text), 'a pattern with µ in it would be read wrongly');
});

t.test('a program loads only its own code', async (t) => {
  const record = `
    const vm = require('node:vm');
    vm.Script = class extends vm.Script {
      constructor(source, options) { super(source, options); require('node:fs').appendFileSync(process.env.LOADED, source); }
    };`;
  const base = createDirectory(t, { 'record.cjs': record });
  const loadedBy = async (line: string): Promise<string> => {
    const env = { ...process.env, LOADED: join(base, line) };
    await run(process.execPath, ['-r', join(base, 'record.cjs'), join(bundle, 'start.cjs'), ...line.split(' ')], {
      env,
    });
    return readFile(env.LOADED, 'latin1');
  };
  const marks = [
    'function startStore',
    'function startDns',
    'function startApiServer',
    'function startKubelet',
    'CommanderError',
  ];
  const cases = {
    '--version': [],
    'store -h': [0],
    'dns -h': [1],
    'apiserver -h': [2],
    'get -h': [4],
    'compose ps -h': [4],
  };
  for (const [line, expected] of Object.entries(cases)) {
    const text = await loadedBy(line);
    t.strictSame(
      marks.filter((mark) => text.includes(mark)),
      expected.map((index) => marks[index]),
      line,
    );
  }
});
