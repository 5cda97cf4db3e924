/**
 * Compiles the packages' changed sources to `dist/` without checking their types, for `make up`. That takes seconds, where
 * `tsc -b` takes most of a minute. `make build` compiles the same packages again, with the check.
 */
import { mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { transform } from 'esbuild';
import { root, workspaces } from './workspaces.js';

/** The simulator is not bundled, and the dashboard is bundled from its sources. */
const notCompiled = new Set(['simulator', 'dashboard']);
/** The path of a relative import or export, without its extension `.ts` or `.cts`. */
const relativeImport = /(\b(?:from|import) ?\(?\s*"[.][^"]*[.]c?)ts"/g;

async function transpileFile(source, output) {
  const isCommonJs = source.endsWith('.cts');
  const { code } = await transform(readFileSync(source, 'utf8'), {
    loader: 'ts',
    sourcefile: source,
    target: 'es2023',
    ...(isCommonJs && { format: 'cjs' }),
    tsconfigRaw: { compilerOptions: { verbatimModuleSyntax: !isCommonJs } },
  });
  mkdirSync(dirname(output), { recursive: true });
  writeFileSync(output, code.replace(relativeImport, '$1js"'));
}

async function transpilePackage(directory) {
  const modifiedMs = (path) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const changed = readdirSync(`${directory}/src`, { recursive: true })
    .filter((file) => /(?<![.]d)[.]c?ts$/.test(file))
    .map((file) => ({ source: `${directory}/src/${file}`, output: `${directory}/dist/${file.replace(/ts$/, 'js')}` }))
    .filter(({ source, output }) => modifiedMs(source) > modifiedMs(output));
  // Without its record of the last build, tsc does not take these files for its own.
  if (changed.length > 0) rmSync(`${directory}/dist/.tsbuildinfo`, { force: true });
  await Promise.all(changed.map(({ source, output }) => transpileFile(source, output)));
}

const compiled = [...workspaces].filter(([name]) => !notCompiled.has(name));
await Promise.all(compiled.map(([, directory]) => transpilePackage(root + directory)));
