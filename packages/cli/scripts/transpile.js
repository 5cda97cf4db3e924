/**
 * Compiles the changed sources to JavaScript, without checking their types. `tsc` writes only declarations. With
 * `--tests`, it also compiles the tests, the tools and the benchmarks.
 */
import { mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, relative } from 'node:path';
import { transform } from 'esbuild';
import { root, workspaces } from './workspaces.js';

/**
 * Matches the path of a relative import or export that ends in `.ts`, `.tsx` or `.cts`. The group captures everything
 * before the `ts`.
 */
const relativeImport = /(\b(?:from|import) ?\(?\s*"[.][^"]*[.]c?)tsx?"/g;

async function transpileFile(source, output) {
  const isCommonJs = source.endsWith('.cts');
  const { code, map } = await transform(readFileSync(source, 'utf8'), {
    loader: source.endsWith('x') ? 'tsx' : 'ts',
    jsx: 'automatic',
    jsxImportSource: 'preact',
    sourcefile: relative(dirname(output), source),
    sourcemap: true,
    sourcesContent: false,
    target: 'es2023',
    ...(isCommonJs && { format: 'cjs' }),
    tsconfigRaw: { compilerOptions: { verbatimModuleSyntax: !isCommonJs } },
  });
  mkdirSync(dirname(output), { recursive: true });
  writeFileSync(`${output}.map`, map);
  writeFileSync(output, `${code.replace(relativeImport, '$1js"')}//# sourceMappingURL=${basename(output)}.map\n`);
}

async function transpileFolder({ from, to }) {
  const modifiedMs = (path) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const changed = readdirSync(from, { recursive: true })
    // Like tsc, skip hidden files, such as the `._*` files that macOS writes on other file systems.
    .filter((file) => /(?<![.]d)[.]c?tsx?$/.test(file) && !basename(file).startsWith('.'))
    .map((file) => ({ source: `${from}/${file}`, output: `${to}/${file.replace(/tsx?$/, 'js')}` }))
    .filter(({ source, output }) => modifiedMs(source) > modifiedMs(output));
  await Promise.all(changed.map(({ source, output }) => transpileFile(source, output)));
}

const packages = [...workspaces.values()].map((directory) => `${root}${directory}/`);
const tests = [
  ...[root, ...packages].map((directory) => ({ from: `${directory}test`, to: `${directory}dist-test` })),
  { from: `${root}tools`, to: `${root}dist-tools` },
  { from: `${root}bench`, to: `${root}bench/dist` },
];
const folders = [
  ...packages.map((directory) => ({ from: `${directory}src`, to: `${directory}dist` })),
  ...(process.argv.includes('--tests') ? tests : []),
];
await Promise.all(folders.map(transpileFolder));
