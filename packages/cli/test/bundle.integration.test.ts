/** Tests that the bundled scripts meet the requirements of the V8 code cache, and that they use the cache. */
import { execFile } from 'node:child_process';
import { readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { createDirectory } from '@flotilla/base/test/support/bench';
import t from 'tap';

const run = promisify(execFile);
const bundle = fileURLToPath(new URL('../../../cli/dist/bundle/', import.meta.url));

t.test('each flotilla subcommand saves a separate code cache file', async (t) => {
  const base = createDirectory(t);
  const env = { ...process.env, TMPDIR: base };
  for (const word of ['version', 'help']) await run(process.execPath, [join(bundle, 'start.cjs'), word], { env });
  t.strictSame(
    (await readdir(join(base, `flotilla-code-${process.getuid?.() ?? 0}`)))
      .map((name) => name.replace(/-.*/, ''))
      .sort(),
    ['help', 'version'],
  );
});

t.test(
  'the bundled scripts are ASCII, have no dynamic imports, and include only the API kinds that they use',
  async (t) => {
    const scripts = (await readdir(bundle)).filter((name) => /((?<!^log)-process|-script|^program)[.]cjs$/.test(name));
    t.ok(scripts.includes('program.cjs') && scripts.includes('agent-process.cjs'), 'the pattern finds the scripts');
    for (const name of scripts) {
      const text = await readFile(join(bundle, name), 'latin1');
      t.notOk(/\bimport\(/.test(text), `${name} does not import dynamically: with kept code it could not`);
      t.notOk(/[\u0080-\u00ff]/.test(text), `${name} is ASCII: a pattern with µ in it would be read wrongly`);
    }
    const dns = await readFile(join(bundle, 'dns-process.cjs'), 'latin1');
    t.notOk(dns.includes('CustomResourceDefinition"'), 'a component has only the kinds that it uses');
  },
);
