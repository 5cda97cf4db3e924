/** Shows why Flotilla matches `.dockerignore` itself. Docker's answers are those of moby/patternmatcher 0.6.0. */
import dockerignore from '@balena/dockerignore';
import gitignore from 'ignore';
import t from 'tap';
import { parseIgnoreRules } from '../../dist/build/files/patterns.js';
import { toLatin1 } from '../../dist/build/files/tree.js';

const cases: readonly (readonly [patterns: string, path: string, isIgnoredByDocker: boolean])[] = [
  ['*.md', 'docs/a.md', false],
  ['docs\n!docs/keep', 'docs/keep/a', false],
  ['**.key', 'a/b.key', true],
  ['[!a].key', 'a.key', true],
  ['(a)*', '(a).key', true],
  ['a/../b', 'b', true],
  ['a|b', 'a', false],
  ['{a,b}', 'a', false],
  ['?.key', '😀.key', true],
];

const findMistakes = (ignores: (lines: string[], path: string) => boolean): readonly string[] =>
  cases.flatMap(([patterns, path, expected]) => (ignores(patterns.split('\n'), path) === expected ? [] : patterns));

t.test('parseIgnoreRules ignores the same files as Docker', async (t) => {
  t.strictSame(
    findMistakes((lines, path) => parseIgnoreRules(lines).ignores(toLatin1(path))),
    [],
  );
  t.ok(parseIgnoreRules(['c++']).ignores('c++/a'));
});

t.test("the library ignore follows Git's rules, which differ from Docker's", async (t) => {
  const mistakes = findMistakes((lines, path) => gitignore().add(lines).ignores(path));
  t.strictSame(mistakes, ['*.md', 'docs\n!docs/keep', '[!a].key', 'a/../b', '?.key']);
});

t.test('@balena/dockerignore would copy files into an image that Docker leaves out', async (t) => {
  // The library's types declare a default export, but the module is the function itself.
  const create = dockerignore as unknown as typeof dockerignore.default;
  t.strictSame(
    findMistakes((lines, path) => create().add(lines).ignores(path)),
    ['**.key', '(a)*', 'a|b', '?.key'],
  );
  t.throws(() => create().add('c++').ignores('c++/a'), /Invalid regular expression/);
});
