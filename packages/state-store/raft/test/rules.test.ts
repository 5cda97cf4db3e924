/** Checks that RULES.md is accurate: every test that it names exists, and it names every test of a Raft rule. */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import t from 'tap';

const packages = new URL('../../', import.meta.url);
const rules = readFileSync(new URL('../RULES.md', import.meta.url), 'utf8');

/** Returns the test titles in a test file, exactly as they are written in the source. */
function testsOf(source: string): readonly string[] {
  return [...source.matchAll(/\bt\.test\(\s*(?:'((?:[^'\\]|\\.)*)'|"((?:[^"\\]|\\.)*)"|`([^`]*)`)/g)].map(
    ([, single, double, template]) => single ?? double ?? template ?? '',
  );
}

/**
 * The tests that RULES.md lists below its rules. Each entry is either a test file and a test title, or
 * the name of a transcript such as `x.txt`.
 */
const named = rules
  .split('\n')
  .filter((line) => line.startsWith('  - '))
  .flatMap((line) => [...line.matchAll(/`([\w./-]+)`(?:: (.*))?/g)])
  .map(([, file = '', test]) => ({ file, test }));

const sourceOf = (file: string): URL =>
  file.includes('/')
    ? new URL(`${file.replace('/', '/test/')}.test.ts`, packages)
    : new URL(`raft/test/${file}.test.ts`, packages);

t.test('each test and transcript that RULES.md names exists', (t) => {
  t.ok(named.length > 100, `${named.length} are named`);
  for (const { file, test } of named) {
    if (file.endsWith('.txt')) {
      t.ok(existsSync(new URL(`raft/test/transcripts/${file}`, packages)), file);
      continue;
    }
    const url = sourceOf(file);
    const names = existsSync(url) ? testsOf(readFileSync(url, 'utf8')) : [];
    t.ok(test !== undefined && names.includes(test), `${file}: ${test ?? 'which test?'}`);
  }
  t.end();
});

t.test('RULES.md lists every test of a rule from the Raft paper or thesis, and every transcript', (t) => {
  const all = new Set(named.map(({ file, test }) => (test === undefined ? file : `${file}: ${test}`)));
  const folder = new URL('raft/test/', packages);
  for (const file of readdirSync(folder).filter((name) => /^paper-.*\.test\.ts$/.test(name))) {
    const stem = file.replace('.test.ts', '');
    for (const name of testsOf(readFileSync(new URL(file, folder), 'utf8'))) {
      t.ok(all.has(`${stem}: ${name}`), `${stem}: ${name}`);
    }
  }
  for (const file of readdirSync(new URL('transcripts/', folder))) t.ok(all.has(file), file);
  t.end();
});
