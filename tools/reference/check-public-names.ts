/**
 * A step of `make check`. It fails if a name in `public-names.txt` is gone or has another type, unless the changelog
 * says so. With `--record`, which is a step of a release, it records the present names instead.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '#support/runner/suites.js';
import { generatePages } from './pages.ts';
import { exportedNames, findUnannounced, namesOnPages } from './public-names.ts';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const recordFile = 'tools/reference/public-names.txt';
const manifest = JSON.parse(read('package.json')) as { version: string; exports: object };
const modules = Object.keys(manifest.exports).flatMap((path) => /^\.\/(\w+)$/.exec(path)?.[1] ?? []);
const current = [
  ...namesOnPages(await generatePages()),
  ...exportedNames(join(root, 'packages/cli/dist/bundle/types'), modules),
];

if (process.argv.includes('--record')) {
  writeFileSync(join(root, recordFile), `${[manifest.version, ...new Set(current)].join('\n')}\n`);
} else {
  const [version, ...recorded] = read(recordFile).trimEnd().split('\n');
  const [changes = ''] = read('CHANGELOG.md').split(`\n## ${version}`);
  const missing = findUnannounced(recorded, { current, changes });
  if (missing.length > 0) {
    console.error(
      `These public names of ${version} are gone or have changed. Keep them, or name them in CHANGELOG.md:`,
    );
    console.error(missing.map((line) => `  ${line.slice(0, 200)}`).join('\n'));
    process.exitCode = 1;
  }
}
