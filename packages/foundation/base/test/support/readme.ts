/** Runs the example of a package's README. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { Test } from 'tap';

/** @param testUrl the URL of a test file in the package's test folder */
export async function runReadmeExample(t: Test, testUrl: string): Promise<void> {
  const [, example] = /```js\n([\s\S]*?)```/.exec(readFileSync(new URL('../README.md', testUrl), 'utf8')) ?? [];
  t.ok(example);
  // The example is written inside the test folder, so that it can import the package by name.
  const folder = mkdtempSync(fileURLToPath(new URL('readme-', testUrl)));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'example.js');
  writeFileSync(file, `import assert from 'node:assert';\n${example?.replaceAll('console.assert', 'assert')}`);
  await t.resolves(import(pathToFileURL(file).href));
}
