/**
 * Checks that no document or example fetches a package named `flotilla` from an npm registry. The package is not
 * published, so anybody could register that name.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { workspaces } from '../../support/workspaces.ts';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const fetchesByName =
  /\b(?:npx|bunx|(?:npm|pnpm|yarn|bun) +(?:i|install|add|x|exec|dlx))(?: +[\w@=-]+)*? +(?:--package=)?flotilla(?![\w/.-])/;

function filesIn(directory: string): readonly string[] {
  return readdirSync(join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    return entry.isDirectory() ? filesIn(path) : [path];
  });
}

t.test(
  'the regex that detects fetching flotilla from an npm registry matches `npx flotilla`, but not a tarball install or `flotilla up`',
  (t) => {
    for (const command of [
      'npx flotilla up',
      'npx --yes flotilla@latest',
      'npm i -D etcd3 flotilla',
      'yarn add flotilla',
    ])
      t.match(command, fetchesByName);
    for (const command of [
      'npm install -D ./vendor/flotilla-0.1.0.tgz',
      'npm install flotilla-0.1.0.tgz',
      'flotilla up',
    ])
      t.notMatch(command, fetchesByName);
    t.end();
  },
);

t.test('no document or example fetches a package named flotilla from an npm registry', (t) => {
  const files = [
    'README.md',
    'CHANGELOG.md',
    'bench/README.md',
    ...['docs', 'examples', 'cluster-configs'].flatMap(filesIn),
    ...[...workspaces.values()].flatMap((directory) =>
      readdirSync(join(root, directory))
        .filter((file) => file.endsWith('.md'))
        .map((file) => join(directory, file)),
    ),
  ];
  t.strictSame(
    files.filter((file) => fetchesByName.test(readFileSync(join(root, file), 'utf8'))),
    [],
  );
  t.end();
});
