/**
 * Bundles ("joins") the test files of a run and the modules that they import into a few files. A test of the API server
 * imports about 1,400 modules, and Node.js takes longer to resolve and load them than most tests take to run. Each
 * module ends up in exactly one output file. `import.meta.url` keeps its original value, so tests still find the
 * programs and files next to their sources.
 */
import { readFile } from 'node:fs/promises';
import { pathToFileURL } from 'node:url';
import { type Metafile, type OnResolveArgs, type Plugin, build } from 'esbuild';

/**
 * The third-party libraries that are bundled too. They consist of many modules and do not load other files at run time.
 * Loading tap alone takes 0.4 s unbundled.
 */
const joinedLibraries = new Set(['@peculiar/x509', 'jose', 'tap', 'yaml']);

/** Returns true if an import of a package should be bundled. Node.js loads all other packages at run time as usual. */
function isJoined({ path, importer, kind }: OnResolveArgs): boolean {
  if (path.startsWith('@flotilla/') || importer.includes('/node_modules/')) return true;
  // Dynamic imports stay external, because `import()` of a bundled CommonJS module has no named exports.
  return joinedLibraries.has(path) && kind !== 'dynamic-import';
}

const ownModules: Plugin = {
  name: 'own-modules',
  setup(bundler) {
    bundler.onResolve({ filter: /^[^./]/ }, (imported) => (isJoined(imported) ? undefined : { external: true }));
    // Keep this module out of the bundle. Its string literals contain `import.meta.url`, which the replacement below
    // would corrupt.
    bundler.onResolve({ filter: /\/joined-tests\.js$/ }, () => ({ path: import.meta.url, external: true }));
    bundler.onLoad({ filter: /\/dist(-test)?\/.*\.js$/ }, async ({ path }) => {
      if (path.includes('/node_modules/')) return undefined;
      const text = await readFile(path, 'utf8');
      return { contents: text.replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path).href)) };
    });
  },
};

/**
 * Returns true if a test imports `node:inspector`, directly or indirectly. Such a test must run unbundled, because it
 * counts the work of each module by file name.
 */
function usesInspector(program: string, { inputs }: Metafile): boolean {
  const reached = new Set([program]);
  for (const file of reached) {
    if (!file.includes('node_modules/')) for (const { path } of inputs[file]?.imports ?? []) reached.add(path);
  }
  return reached.has('node:inspector') || reached.has('node:inspector/promises');
}

/**
 * Bundles each program into `directory`, under the same relative path that it has in `root`. `directory` must be in a
 * place from which `node_modules` can be resolved.
 * @returns the programs whose bundled version may be used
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
    // Ignore `sideEffects: false`. Otherwise each test would get different parts of a package, and code splitting would
    // produce hundreds of files.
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
