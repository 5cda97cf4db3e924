/**
 * Compiles the packages' changed sources to `dist/` without type checking, for `make up`. This takes seconds, whereas
 * `tsc -b` takes almost a minute. `make build` compiles the same packages again, with type checking.
 */
import { mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { transform } from 'esbuild';
import { root, workspaces } from './workspaces.js';

/**
 * The packages that this script skips. The simulator is not part of the bundle, and the dashboard is bundled directly
 * from its sources.
 */
const notCompiled = new Set(['simulator', 'dashboard']);
/**
 * Matches the path of a relative import or export that ends in `.ts` or `.cts`. The group captures everything before
 * the final `ts`.
 */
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
  // Delete tsc's incremental build record. Otherwise tsc would treat the files that esbuild writes here as its own
  // up-to-date output.
  if (changed.length > 0) rmSync(`${directory}/dist/.tsbuildinfo`, { force: true });
  await Promise.all(changed.map(({ source, output }) => transpileFile(source, output)));
}

const compiled = [...workspaces].filter(([name]) => !notCompiled.has(name));
await Promise.all(compiled.map(([, directory]) => transpilePackage(root + directory)));
