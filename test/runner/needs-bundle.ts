/**
 * Determines whether a test needs the bundled `flotilla` command. Tests that only import packages can run without
 * waiting for the bundler.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { packageDirectory } from '../workspaces.ts';
import { isLong, root } from './suites.ts';

/** Matches source code that refers to a file of the bundle, or imports an entry point such as `flotilla/cluster`. */
const namesBundle = /dist\/bundle|\bpackageFiles\b|from 'flotilla\//;

/** Returns the support modules that the test module `file` imports, also those of other packages. */
function importedSupport(file: string, text: string): readonly string[] {
  const own = [...text.matchAll(/from '(\.[^']+\.ts)'/g)].map(([, path = '']) => join(dirname(file), path));
  const foreign = [...text.matchAll(/from '@flotilla\/([\w-]+)\/(test\/[^']+)'/g)].map(
    ([, name, path]) => `${packageDirectory(name)}/${path}.ts`,
  );
  return [...own, ...foreign].filter((path) => existsSync(join(root, path)));
}

/** Returns true if `pattern` matches the code of a test, or of a support module that it imports. */
function isNamedBy(testFile: string, pattern: RegExp): boolean {
  const modules = new Set([testFile]);
  for (const file of modules) {
    const text = readFileSync(join(root, file), 'utf8');
    if (pattern.test(text)) return true;
    for (const imported of importedSupport(file, text)) modules.add(imported);
  }
  return false;
}

/**
 * Returns true if a test needs the complete bundle. That applies to every long test, every test outside `packages/`,
 * and any package test that refers to the bundle's files.
 */
export const needsWholeBundle = (testFile: string): boolean =>
  isLong(testFile) || !testFile.startsWith('packages/') || isNamedBy(testFile, namesBundle);

/**
 * Returns true if a test needs any bundle. Unlike `needsWholeBundle`, this includes tests that only run the `flotilla`
 * command, for which the smaller bundle of `make up` is enough.
 */
export const needsBundle = (testFile: string): boolean =>
  needsWholeBundle(testFile) || isNamedBy(testFile, /bin\/flotilla/);
