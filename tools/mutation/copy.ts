/**
 * Creates a copy of the built repository for mutation testing. Mutants are inserted only into the copy, so the
 * developer's own build is never changed.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readlinkSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { transformSync } from 'esbuild';
import { root } from '#support/runner/suites.js';
import type { Source } from './mutants.ts';

/**
 * Fills the copy's `node_modules` with symlinks to the repository's libraries. The links to Flotilla's own packages are
 * relative, so they resolve to the packages in the copy.
 */
function linkLibraries(copy: string): void {
  for (const folder of ['node_modules/@flotilla', 'node_modules/.bin']) {
    mkdirSync(join(copy, folder), { recursive: true });
    for (const name of readdirSync(join(root, folder)))
      symlinkSync(readlinkSync(join(root, folder, name)), join(copy, folder, name));
  }
  const libraries = readdirSync(join(root, 'node_modules')).map((name) => `node_modules/${name}`);
  for (const path of [...libraries, '.node'].filter((one) => !existsSync(join(copy, one))))
    symlinkSync(join(root, path), join(copy, path));
}

/** Copies the repository with its build into the empty directory `copy`. */
export function copyRepository(copy: string): void {
  const names = readdirSync(root).filter((name) => !['.git', '.node', '.tap', 'node_modules'].includes(name));
  execFileSync('cp', ['-a', ...names, copy], { cwd: root });
  linkLibraries(copy);
}

/**
 * Compiles `files` without type checking, and writes the output to the `dist/` directories of the repository copy at
 * `copy`.
 */
export function compileInto(copy: string, files: readonly Source[]): void {
  for (const { name, content } of files) {
    const isCommonJs = name.endsWith('.cts');
    const { code } = transformSync(content, {
      loader: 'ts',
      target: 'es2023',
      ...(isCommonJs && { format: 'cjs' }),
      tsconfigRaw: { compilerOptions: { verbatimModuleSyntax: !isCommonJs } },
    });
    const output = name.replace('/src/', '/dist/').replace(/ts$/, 'js');
    writeFileSync(join(copy, output), code.replace(/(\b(?:from|import) ?\(?\s*)"([.][^"]*[.]c?)ts"/g, "$1'$2js'"));
  }
}
