/**
 * A step of `make check`. It fails if a name in `public-names.txt` is gone or has another type, unless
 * `changed-names.txt` lists it. With `--record`, which is a step of a release, it records the present names instead,
 * and empties that list.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '#support/runner/suites.js';
import { generatePages } from './pages.ts';
import { compareNames, exportedNames, namesOnPages } from './public-names.ts';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const recordFile = 'tools/reference/public-names.txt';
const changesFile = 'tools/reference/changed-names.txt';
const manifest = JSON.parse(read('package.json')) as { version: string; exports: object };
const modules = Object.keys(manifest.exports).flatMap((path) => /^\.\/(\w+)$/.exec(path)?.[1] ?? []);
const current = [
  ...namesOnPages(await generatePages()),
  ...exportedNames(join(root, 'packages/cli/dist/bundle/types'), modules),
];

if (process.argv.includes('--record')) {
  writeFileSync(join(root, recordFile), `${[manifest.version, ...new Set(current)].join('\n')}\n`);
  writeFileSync(join(root, changesFile), read(changesFile).replace(/^[^#].*\n/gm, ''));
} else {
  const [version, ...recorded] = read(recordFile).trimEnd().split('\n');
  const { unlisted, needless } = compareNames(recorded, { current, changes: read(changesFile) });
  report(
    `These public names of ${version} are gone or have changed. Keep them, or list them in ${changesFile}:`,
    unlisted,
  );
  report(`These lines of ${changesFile} match no changed name. Delete them:`, needless);
}

function report(problem: string, lines: readonly string[]): void {
  if (lines.length === 0) return;
  console.error([problem, ...lines.map((line) => `  ${line.slice(0, 200)}`)].join('\n'));
  process.exitCode = 1;
}
