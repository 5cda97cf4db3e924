/**
 * Joins the modules that tests import into few files. A test of the API server imports some 1,400 modules, and Node takes longer to find and
 * load them than most tests take to run. Each module is in one file only, and `import.meta.url` stays that of the module, so the
 * programs and files that a test finds beside itself are the same.
 */
import { readFile } from 'node:fs/promises';
import { pathToFileURL } from 'node:url';
import { type Metafile, type OnResolveArgs, type Plugin, build } from 'esbuild';

/** These libraries have many modules, and need no file beside them. Loading tap alone takes 0.4 s. */
const joinedLibraries = new Set(['@peculiar/x509', 'jose', 'tap', 'yaml']);

/** Node loads all other packages itself. */
function isJoined({ path, importer, kind }: OnResolveArgs): boolean {
  if (path.startsWith('@flotilla/') || importer.includes('/node_modules/')) return true;
  // A joined CommonJS module has no named exports for `import()`.
  return joinedLibraries.has(path) && kind !== 'dynamic-import';
}

const ownModules: Plugin = {
  name: 'own-modules',
  setup(bundler) {
    bundler.onResolve({ filter: /^[^./]/ }, (imported) => (isJoined(imported) ? undefined : { external: true }));
    // This module names `import.meta.url` inside of strings, where it must stay.
    bundler.onResolve({ filter: /\/joined-tests\.js$/ }, () => ({ path: import.meta.url, external: true }));
    bundler.onLoad({ filter: /\/dist(-test)?\/.*\.js$/ }, async ({ path }) => {
      if (path.includes('/node_modules/')) return undefined;
      const text = await readFile(path, 'utf8');
      return { contents: text.replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path).href)) };
    });
  },
};

/** A test that asks V8's inspector counts the work of each module, and would find none of them in a joined file. */
function usesInspector(program: string, { inputs }: Metafile): boolean {
  const reached = new Set([program]);
  for (const file of reached) {
    if (!file.includes('node_modules/')) for (const { path } of inputs[file]?.imports ?? []) reached.add(path);
  }
  return reached.has('node:inspector') || reached.has('node:inspector/promises');
}

/**
 * Writes each program into `directory`, under the path that it has in `root`. `directory` must lie where the libraries are found.
 * @returns the programs that may run from there
 */
export async function joinTests(
  programs: readonly string[],
  { root, directory }: { readonly root: string; readonly directory: string },
): Promise<ReadonlySet<string>> {
  const { metafile } = await build({
    entryPoints: programs.map((program) => `./${program}`),
    absWorkingDir: root,
    outbase: root,
    outdir: directory,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    // With `sideEffects: false` each test would get other parts of a package, in hundreds of files.
    ignoreAnnotations: true,
    banner: {
      js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
    },
    plugins: [ownModules],
    metafile: true,
    logLevel: 'error',
  });
  return new Set(programs.filter((program) => !usesInspector(program, metafile)));
}
