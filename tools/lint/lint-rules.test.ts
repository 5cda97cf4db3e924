/** Tests Flotilla's lint rules by running oxlint on small sample programs. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import * as testRun from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { root } from '#support/runner/suites.js';
import { workspaces } from '#support/workspaces.js';

const refused = {
  'an exported flag for the size': 'export const isFullSize = true;',
  'an imported flag for the size': "import { isFullSize } from './test-run.ts';",
  'reading the variable': "const isFull = process.env['SIZE'] === 'full';",
  'reading the variable as a property': 'const size = process.env.SIZE;',
  'destructuring the variable': 'const { SIZE } = process.env;',
  'a sized boolean': 'const isFull = sized({ small: false, full: true });',
  'an empty list at the small size': 'const cases = sized({ small: [], full: all });',
  'no rounds at the small size': 'const rounds = sized({ small: 0, full: 9 });',
  'a sized function': "t.test('a', sized({ small: () => one(), full: () => all() }));",
  'a sized list of scenarios': "for (const name of sized({ small: ['a'], full: ['a', 'b'] })) t.test(name, run);",
  'such a list in a variable':
    'const names = sized({ small: some, full: all }); names.map((name) => t.test(name, run));',
  'a sample of scenarios': 'for (const one of sampled(cases, 3)) await testCase(t, one);',
  'a scenario that depends on a size': "const n = sized({ small: 1, full: 3 }); if (n > 1) t.test('a', run);",
  'an assertion that depends on a size': 'sized({ small: 1, full: 3 }) > 1 && t.equal(a, b);',
  'an early return at the small size': 'function run() { if (fullSizeOnly.skip) return; more(); }',
  'an early return of undefined': 'function run() { if (fullSizeOnly.skip) return undefined; more(); }',
  'a scenario in another function': 'if (!fullSizeOnly.skip) await failOver(t, cluster);',
  'a renamed import': "import { fullSizeOnly as costly } from './test-run.ts'; if (!costly.skip) t.test('a', run);",
  'a destructured skip': "const { skip } = fullSizeOnly; if (!skip) t.test('a', run);",
  'a skip within options': "const options = { skip: fullSizeOnly.skip }; if (!options.skip) t.test('a', run);",
  'a switch on a size': "switch (sized({ small: 1, full: 3 })) { case 3: t.test('a', run); }",
  'a table that is filtered by the size':
    'for (const row of rows.filter((row) => row.isCheap || !fullSizeOnly.skip)) t.test(row.title, run);',
  'a scenario that runs only outside CI': "if (process.env['CI'] !== 'true') t.test('a', run);",
  'a destructured variable CI': "const { CI = '' } = process.env; if (!CI) t.test('a', run);",
  'an early return in CI': "const isCi = process.env.CI === 'true'; function run() { if (isCi) return; more(); }",
  'a scenario that needs a program': "if (!missingTools('nft')) t.test('a', run);",
  'an early return without a program': "const skip = skipWithout('helm'); function run() { if (skip) return; more(); }",
};

const accepted = {
  'a number of rounds': 'for (let round = 0; round < sized({ small: 1, full: 9 }); round++) t.equal(a, b);',
  'a sample of inputs': 'for (const input of sampled(inputs, 3)) t.equal(parse(input), input);',
  'a sample whose other tests are skips':
    'for (const [one, options] of sampledTests(cases, 3)) t.test(one, options, run);',
  'a skip at the small size': "t.test('a', { skip: fullSizeOnly.skip || missingTools('nft') }, run);",
  'a missing program that prints a skip':
    "const missing = missingTools('nft'); if (missing) t.plan(0, missing); else t.test('a', run);",
  'a cluster of a certain size':
    "const cluster = await start(sized({ small: 1, full: 3 })); if (cluster.isUp) t.test('a', run);",
};

/** Returns the indexes of the programs that the rule reports. */
function findRefused(rule: string, programs: readonly string[], plugin = 'flotilla'): ReadonlySet<number> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-lint-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const jsPlugins = ['lint-rules.js', 'mechanism-rules.js'].map((name) => join(root, 'tools/lint', name));
  const config = { jsPlugins, rules: { [`${plugin}/${rule}`]: 'error' } };
  writeFileSync(join(directory, '.oxlintrc.json'), JSON.stringify(config));
  for (const [index, program] of programs.entries()) writeFileSync(join(directory, `${index}.ts`), program);
  const { stdout } = spawnSync(join(root, 'node_modules/.bin/oxlint'), ['--format=json'], {
    cwd: directory,
    encoding: 'utf8',
  });
  const { diagnostics } = JSON.parse(stdout) as { diagnostics: { code?: string; filename: string }[] };
  const reported = diagnostics.filter(({ code }) => code === `${plugin}(${rule})`);
  return new Set(reported.map(({ filename }) => Number(basename(filename, '.ts'))));
}

t.test(
  'the lint rule no-hidden-scenario reports code that silently omits a test, and allows explicit skips and scaled-down inputs',
  async (t) => {
    const cases = Object.entries({ ...refused, ...accepted });
    const found = findRefused(
      'no-hidden-scenario',
      cases.map(([, program]) => program),
    );
    t.strictSame(
      cases.filter((_, index) => found.has(index)).map(([title]) => title),
      Object.keys(refused),
    );
  },
);

t.test(
  'the test-run module exports no boolean with which a test could silently omit cases in the smaller suite',
  async (t) => {
    t.strictSame(
      Object.entries(testRun).filter(([, value]) => typeof value === 'boolean'),
      [],
    );
  },
);

t.test('the lint rule declared-key allows a name under flotilla.dev only in its declaration', async (t) => {
  const undeclared = [
    "const key = 'flotilla.dev/a';",
    "const key = 'flotilla.dev/a' satisfies string;",
    "const labels = { 'compose.flotilla.dev/volume': '' };",
    "list({ labelSelector: 'app,flotilla.dev/a=b' });",
    'const key = `flotilla.dev/${name}` satisfies Label<Facts>;',
  ];
  const programs = [
    ...undeclared,
    "const key = 'flotilla.dev/a' satisfies Annotation<{ on: 'Pod' }>;",
    "const taint = 'flotilla.dev/a' satisfies QualifiedName;",
    "const apiVersion = 'compose.flotilla.dev/v1alpha1';",
  ];
  const found = findRefused('declared-key', programs);
  t.strictSame(
    programs.filter((_, index) => found.has(index)),
    undeclared,
  );
});

t.test('the lint rule quoted-command reports unquoted values in commands for a shell', async (t) => {
  const unquoted = [
    'const text = `see \\`kubectl describe pod ${name}\\``;',
    'const text = `run \\`${ownCommand} down ${name}\\``;',
    'const text = `choose another, or run: sudo install -d ${JSON.stringify(path)}`;',
    'const text = `flotilla clusters remove ${name}`;',
    'const words = `${shellWord(name)} -n ${namespace}`;',
    'const text = `\\`rm ${isOld ? path : shellWord(path)}\\``;',
  ];
  const programs = [
    ...unquoted,
    'const text = `pod ${name}: see \\`kubectl describe pod ${shellWord(name)}${namespaceFlag}\\` on ${node}`;',
    'const argument = `--name=${name}`;',
  ];
  const found = findRefused('quoted-command', programs);
  t.strictSame(
    programs.filter((_, index) => found.has(index)),
    unquoted,
  );
});

t.test('the lint rule no-recursive-removal reports recursive removals by Node and by other programs', async (t) => {
  const recursive = [
    'rmSync(path, { recursive: true });',
    "fs.promises.rmdir(path, { 'recursive': true });",
    'rm(path, options);',
    'rm(path, { ...options });',
    "import { rm as erase } from 'node:fs/promises'; erase(path, { recursive });",
    "run(['unshare', ...flags, 'rm', '-rf', path]);",
    "spawn('/bin/rm', ['-f', '--recursive', path]);",
    'run(`rm ${path} -fR`);',
    "run('find . -type f -delete');",
  ];
  const programs = [
    ...recursive,
    'rm(path, { force: true });',
    'mkdir(path, { recursive });',
    "run('rm -f a; ls -r');",
  ];
  const found = findRefused('no-recursive-removal', programs);
  t.strictSame(
    programs.filter((_, index) => found.has(index)),
    recursive,
  );
});

t.test('of the scripts that oxlint does not read, only two that meet no mount point remove recursively', async (t) => {
  const scripts = [...workspaces.values()]
    .map((workspace) => join(root, workspace, 'src'))
    .flatMap((source) => readdirSync(source, { recursive: true, encoding: 'utf8' }).map((name) => join(source, name)))
    .filter((file) => /\.(sh|pl|cjs)$/.test(file));
  const programs = scripts.map((file) => {
    const text = readFileSync(file, 'utf8');
    return file.endsWith('.cjs') ? text : `run(${JSON.stringify(text)});`;
  });
  const found = findRefused('no-recursive-removal', programs);
  const names = scripts.filter((_, index) => found.has(index)).map((file) => basename(file));
  t.strictSame(names.sort(), ['copy-layers.sh', 'remove-tree.sh']);
});

/** For each rule, the programs that it bans and those that it allows. */
const mechanisms: Readonly<Record<string, readonly [readonly string[], readonly string[]]>> = {
  'no-sleep-loop': [
    ['while (!done()) await sleep(clock, 1);', 'for (; ; await delay(1)) step();'],
    ['await sleep(clock, 1);', 'for (const one of all) start(async () => await sleep(clock, 1));'],
  ],
  'no-sleep-race': [['await Promise.race([work, sleep(clock, 1)]);'], ['await Promise.all([work, sleep(clock, 1)]);']],
  'no-retry-constant': [['const retryMs = 1;'], ['const resyncMs = 1;']],
  'no-bare-yield': [
    ['setImmediate(step);', "import { setImmediate as next } from 'node:timers/promises';"],
    ['await yieldToEventLoop();'],
  ],
  'no-error-text': [
    [
      "error.message.includes('a');",
      '/a/.test(errorMessageOf(thrown));',
      "cause.message === 'a';",
      "event.message.includes('a');",
      "all.filter(({ message }) => message?.startsWith('a'));",
      "const text = errorMessageOf(error); text.includes('a');",
      "const { message: text = '' } = status; /a/.exec(text);",
      "/a/.test(status?.message ?? '');",
      "message.toLowerCase().includes('a');",
      "message === 'a';",
    ],
    [
      "error.code === 'a';",
      'log(error.message);',
      "message === '' || old.message === message;",
      'messages.includes(message);',
      "{ const text = error.message; log(text); } text.includes('a');",
    ],
  ],
  'no-promise-lock': [
    ['last = last.then(work);', 'this.last = this.last.then(work).catch(log);'],
    ['next = last.then(work);'],
  ],
};

for (const [rule, [banned, allowed]] of Object.entries(mechanisms))
  t.test(`the lint rule ${rule} bans only a copy of the mechanism`, async (t) => {
    const programs = [...banned, ...allowed];
    const found = findRefused(rule, programs, 'mechanisms');
    t.strictSame(
      programs.filter((_, index) => found.has(index)),
      banned,
    );
  });
