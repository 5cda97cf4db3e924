/**
 * Bundles the compiled command into packages/cli/dist/bundle: a process loads one file instead of hundreds, which takes a
 * fraction of the time, and a cluster on a laptop is fifteen processes. The threads that write the files of a store,
 * hash passwords, make certificates and renew leases are entries of their own, found by name beside the others.
 *
 * The bundle is all that the npm package has of our code and of every library, LevelDB's binaries included: the package depends on none. What programs
 * import from it (`flotilla/store`, …) is one CommonJS file each, which every module system of Node loads.
 *
 * `--for-up` leaves out what a cluster runs without: the daemons' own scripts, in whose place `start.cjs` runs `program.cjs`, the
 * type declarations, the package `flotilla-store`, sbom.cdx.json and LICENSES.txt. The Makefile knows a complete bundle by that last file. `--into DIRECTORY` writes the bundle elsewhere.
 */
import { createHash } from 'node:crypto';
import { copyFileSync, cpSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { readScript } from '@flotilla/base/child-process';
import { daemons } from '@flotilla/cluster/daemon';
import { machineCatalog } from '@flotilla/machines';
import { build } from 'esbuild';
import {
  descriptionsSource,
  formatBillOfMaterials,
  formatLicenses,
  listBundledLibraries,
} from './bundled-libraries.js';
import { typeLibraries, writeEntryTypes } from './entry-types.js';
import { writeStorePackage } from './store-package.js';
import { root, workspaces } from './workspaces.js';
import * as x509 from './x509.js';

const { values: flags } = parseArgs({ options: { 'for-up': { type: 'boolean' }, into: { type: 'string' } } });
const isComplete = !flags['for-up'];
const loaded = createRequire(import.meta.url);
const outdir = flags.into ?? `${root}packages/cli/dist/bundle`;

/**
 * Modules that the bundle loads only on first use, because a process may never need them and they take time and memory
 * to load. For example, `tls` reads about 150 root certificates.
 */
const seldomNeeded = new Set([
  'child_process',
  'cluster',
  'dgram',
  'dns',
  'http2',
  'https',
  'readline',
  'tls',
  'worker_threads',
  'ws',
]);

/**
 * Built-in modules that the bundle loads with `require` instead of `import`. An `import` reads every export of the
 * module, including lazy exports that load other parts of Node: fetch and WebSocket for `http`, streams for `fs`, and
 * Web Crypto for `crypto`. `require` avoids that, but each access to an export then goes through a getter, so all other
 * built-in modules are still imported.
 */
const required = new Set(['crypto', 'fs', 'http']);

const onDemand = {
  name: 'on-demand',
  setup({ onResolve, onLoad }) {
    const filter = new RegExp(`^(node:)?(${[...seldomNeeded, ...required].join('|')})$`);
    onResolve({ filter, namespace: 'file' }, ({ path, kind, resolveDir }) => {
      const name = path.replace(/^node:/, '');
      if (seldomNeeded.has(name)) return { path, namespace: 'late', pluginData: resolveDir };
      return kind === 'require-call' ? undefined : { path: name, namespace: 'builtin' };
    });
    onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({
      contents: `module.exports = require('node:${path}');`,
    }));
    onLoad({ filter: /./, namespace: 'late' }, ({ path, pluginData }) => ({
      contents: lateModule(path),
      resolveDir: pluginData,
    }));
  },
};

/** Returns the source of a stub module whose exports are getters that load the module `name` on first use. */
function lateModule(name) {
  const exported = Object.keys(loaded(name));
  return `
    let loaded;
    for (const name of ${JSON.stringify(exported)})
      Object.defineProperty(exports, name, { enumerable: true, get: () => (loaded ??= require('${name}'))[name] });`;
}

/**
 * The export names of `@peculiar/x509`. Since Node 23, an imported CommonJS module also has an export named
 * `module.exports`, which is filtered out because it is not a valid identifier.
 */
const x509Exports = Object.keys(x509).filter((name) => name !== 'module.exports');

/**
 * An esbuild plugin that keeps some libraries in separate files of the bundle, which only a few processes load. LevelDB
 * looks for its binary relative to the file that loads it. The modules of `@peculiar/x509` must run after
 * `reflect-metadata`. `@grpc/grpc-js`, `undici` and `age-encryption` are large, and V8 would otherwise read them in
 * every process.
 */
const ownFiles = {
  name: 'own-files',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^[.][/](level-binding|x509)[.]cjs$/ }, ({ path }) => ({ path, external: true }));
    onResolve({ filter: /^(@grpc[/]grpc-js|undici|age-encryption)$/ }, ({ path }) => ({
      path: `./${basename(path)}.cjs`,
      external: true,
    }));
    onLoad({ filter: /[\\/]@peculiar[\\/]x509[\\/]/ }, () => ({
      contents: `export const { ${x509Exports} } = require('./x509.cjs');`,
    }));
    onLoad({ filter: /[\\/]reflect-metadata[\\/]/ }, () => ({ contents: '' }));
    onLoad({ filter: /[\\/]classic-level[\\/]binding[.]js$/ }, () => ({
      contents: "module.exports = require('./level-binding.cjs');",
    }));
  },
};

/** The text of every script that `readScript` can load, by file name. The bundle embeds this table. */
const scripts = {};
for (const directory of workspaces.values()) {
  const files = readdirSync(`${root}${directory}/src`, { recursive: true });
  for (const file of files.filter((one) => /[.](sh|pl|cjs)$/.test(one))) {
    if (basename(file) in scripts) throw new Error(`two scripts are named ${basename(file)}`);
    scripts[basename(file)] = readScript(pathToFileURL(`${root}${directory}/src/${file}`));
  }
}
const embeddedScripts = {
  name: 'embedded-scripts',
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]child-process[\\/]script[.]js$/ }, () => ({
      contents: `const scripts = ${JSON.stringify(scripts)}; export const readScript = (url) => scripts[url.pathname.split('/').pop()];`,
    }));
  },
};

/** The platforms for which the npm package ships LevelDB's prebuilt binaries. */
const levelSystems = ['darwin-x64+arm64', 'linux-arm64', 'linux-x64', 'win32-x64'];

/**
 * Escapes all non-ASCII characters, because bundled scripts are loaded as one byte per character. esbuild escapes them
 * in strings, but not in regular expressions, such as the one that matches durations in `µs`.
 */
function inAscii(text) {
  return text.replace(/[\u0080-\uffff]/g, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/**
 * An esbuild plugin that starts each output file with a comment line that holds a SHA-256 digest of the rest of the
 * file.
 */
const signed = {
  name: 'signed',
  setup({ initialOptions, onEnd }) {
    initialOptions.write = false;
    onEnd(({ outputFiles }) => {
      for (const { path, text } of outputFiles) {
        const contents = inAscii(text);
        const digest = createHash('sha256').update(contents).digest('hex').slice(0, 40);
        writeFileSync(path, `//${digest}\n${contents}`);
      }
    });
  },
};

/**
 * The compiled files that load components or commands lazily with `import()`: the component catalogs and all modules of
 * the CLI.
 */
const lazyImporters = [
  ...[
    'assembly/cluster/dist/plan/standard-components.js',
    'assembly/cluster/dist/plan/addons.js',
    'assembly/local-cluster/dist/plan/catalog.js',
    'assembly/machines/dist/plan/catalog.js',
  ],
  ...readdirSync(`${root}packages/cli/src`, { recursive: true }).map(
    (path) => `cli/dist/${path.replaceAll('\\', '/').replace(/[.]ts$/, '.js')}`,
  ),
]
  .filter((path) => path.endsWith('.js'))
  .map((path) => `${root}packages/${path}`);
/**
 * Matches exactly the paths that `lazyImporters` load with `import()`. The filter is narrow because each import that a
 * plugin's filter matches costs a call from the esbuild process to this process.
 */
const lazyPath = new RegExp(
  `^(${lazyImporters
    .flatMap((file) => [...readFileSync(file, 'utf8').matchAll(/import\(['"](.+?)['"]\)/g)])
    .map(([, path]) => path.replaceAll('.', '[.]'))
    .join('|')})$`,
);

const options = {
  absWorkingDir: root,
  outdir: `${outdir}.new`,
  bundle: true,
  format: 'esm',
  platform: 'node',
  target: 'node20',
  // Disable msgpackr's native addon. It only speeds up strings, and store members send each other numbers and bytes.
  define: { 'process.env.MSGPACKR_NATIVE_ACCELERATION_DISABLED': '"true"' },
  banner: {
    js: "import{createRequire as bundleRequire}from'node:module';const require=bundleRequire(import.meta.url);",
  },
  minifyWhitespace: true,
  minifySyntax: true,
  logLevel: 'warning',
  metafile: true,
};
const plugins = [onDemand, ownFiles, embeddedScripts];
const main = 'packages/cli/dist/main.js';

rmSync(`${outdir}.new`, { recursive: true, force: true });
mkdirSync(`${outdir}.new`);
const threads = {
  ...options,
  entryPoints: {
    'file-thread': 'packages/state-store/store-server/dist/log/file-thread.js',
    'bcrypt-thread': 'packages/state-store/store-server/dist/auth/bcrypt-thread.js',
    'member-thread': 'packages/state-store/store-server/dist/embedded/member-thread.js',
    'zstd-thread': 'packages/node/oci/dist/layers/zstd-thread.js',
    'certificate-thread': 'packages/assembly/cluster/dist/pki/certificate-thread.js',
    'renewal-thread': 'packages/control-plane/api-client/dist/renewal/renewal-thread.js',
  },
  plugins,
};
const bundleUrl = "const bundleUrl=require('node:url').pathToFileURL(__filename).href;";
const script = {
  ...options,
  format: 'cjs',
  outExtension: { '.js': '.cjs' },
  define: { ...options.define, 'import.meta.url': 'bundleUrl' },
  banner: { js: `"use strict";${bundleUrl}` },
};
/** Build options for the small launcher scripts, which run the large scripts with a V8 code cache. */
const starters = {
  ...script,
  entryPoints: {
    start: 'packages/cli/dist/start.js',
    'cluster-thread': 'packages/sdk/dist/test-cluster/cluster-thread.js',
  },
};
const libraries = [
  { 'level-binding': 'node_modules/classic-level/binding.js' },
  { x509: 'packages/cli/scripts/x509.js' },
  { 'grpc-js': loaded.resolve('@grpc/grpc-js') },
  { undici: loaded.resolve('undici') },
  { 'age-encryption': loaded.resolve('age-encryption') },
].map((entryPoints) => ({ ...script, entryPoints }));
/** The modules that programs import from the package. */
const publicEntries = {
  store: 'packages/sdk/dist/store',
  client: 'packages/sdk/dist/client',
  cluster: 'packages/sdk/dist/cluster',
};
/**
 * An esbuild plugin that redirects imports of `@flotilla/api-client` to `client.cjs`, so that the public modules share
 * one copy of the typed client.
 */
const throughClient = {
  name: 'through-client',
  setup({ onResolve }) {
    onResolve({ filter: /^@flotilla[/]api-client$/ }, () => ({ path: './client.cjs', external: true }));
  },
};
/**
 * Returns the first statements of a public module that starts servers. They explain the two places where it can't work,
 * before loading LevelDB or listening on a port fails with an obscure error.
 */
const refuseUnsupportedHost = (specifier) => `
if (typeof __dirname === 'undefined' || !require('node:fs').existsSync(__dirname + '/level-binding.cjs'))
  throw new Error("${specifier} can't be bundled, because it loads files of its package: " +
    'mark the package as external (for esbuild, --external:${specifier.split('/')[0]})');
if (process.versions.bun)
  throw new Error("${specifier} does not run on Bun, whose servers can't take over a listening socket: " +
    'run this program with Node, or connect to a cluster that "flotilla up" has started');
`;
const publicFiles = Object.entries(publicEntries).map(([name, path]) => ({
  ...script,
  entryPoints: { [name]: `${path}.js` },
  banner: { js: `"use strict";${name === 'client' ? '' : refuseUnsupportedHost(`flotilla/${name}`)}${bundleUrl}` },
  // Keep lines short, because Node prints the whole source line that threw an uncaught error.
  lineLimit: 120,
  plugins: name === 'cluster' ? [throughClient, ...plugins] : plugins,
}));
/**
 * Build options for the scripts that run with a V8 code cache. Each script is wrapped in one function, which
 * `code-cache.ts` calls.
 */
const kept = {
  ...script,
  // Compile `import()` to `require()`, because on Node 20 a script that was loaded from a code cache cannot use
  // `import()`.
  supported: { 'dynamic-import': false },
  banner: { js: `(function(require,__filename,keepCode){${script.banner.js}` },
  footer: { js: '})' },
  plugins: [signed, ...plugins],
};
const processes = daemons.map(({ kind }) => ({
  ...kept,
  entryPoints: { [`${kind}-process`]: main },
  plugins: [onlyImports((path) => path.includes('/components/') && basename(path) === `${kind}.js`), ...kept.plugins],
}));
/**
 * Build options for the long-running processes of a server or worker. Each gets a script with only the code that it
 * needs, because these processes run for months and V8 keeps the whole source of a script in memory.
 */
const hostProcesses = Object.entries({
  agent: (path) => path.endsWith('/process-group') || isComponentOf('agent', path),
  'control-plane': (path) => path.endsWith('/process-group') || isComponentOf('control-plane', path),
  resume: (path) => path === './machine.js' || isComponentOf('supervisor', path),
}).map(([word, isNeeded]) => ({
  ...kept,
  entryPoints: { [`${word}-process`]: main },
  // Also include `run-program.js`, the CLI's parser, because a user may type a command such as `flotilla agent` by
  // hand.
  plugins: [onlyImports((path) => path.endsWith('/run-program.js') || isNeeded(path)), ...kept.plugins],
}));
const program = { ...kept, entryPoints: { program: main } };
const clusterScript = {
  ...kept,
  entryPoints: { 'cluster-script': 'packages/sdk/dist/test-cluster/cluster-script.js' },
  plugins: [onlyImports((path) => !/[/](node[/](?!nodes[.])|store[.]js$)/.test(path)), ...kept.plugins],
};
/** Build options for the web dashboard, which the API server serves. */
const dashboard = {
  absWorkingDir: root,
  outdir: `${outdir}.new/dashboard`,
  entryPoints: ['main.tsx', 'style.css', 'index.html', 'icon.svg'].map(
    (name) => `packages/control-plane/dashboard/src/${name}`,
  ),
  loader: { '.html': 'copy', '.svg': 'copy' },
  bundle: true,
  splitting: true,
  format: 'esm',
  minify: true,
  logLevel: 'warning',
  metafile: true,
};
/** Build options for the shared script of the package `flotilla-store`. */
const storeScript = {
  ...script,
  banner: { js: `"use strict";${refuseUnsupportedHost('flotilla-store')}${bundleUrl}` },
  lineLimit: 120,
  plugins: [onlyImports((path) => basename(path) === 'store.js'), ...plugins],
};
const built = await Promise.all(
  [
    threads,
    starters,
    ...libraries,
    ...publicFiles,
    program,
    ...(isComplete ? [...processes, ...hostProcesses] : []),
    clusterScript,
    dashboard,
  ].map((one) => build(one)),
);
const prebuilds = `${root}node_modules/classic-level/prebuilds`;
for (const system of levelSystems) {
  cpSync(`${prebuilds}/${system}`, `${outdir}.new/prebuilds/${system}`, { recursive: true });
}
for (const path of ['process/bind-pod-address.cjs', 'process/share-port.cjs', 'stdio/log-process.cjs']) {
  copyFileSync(`${root}packages/node/runtime/dist/${path}`, `${outdir}.new/${basename(path)}`);
}
if (isComplete) {
  writeEntryTypes({ entries: publicEntries, root, directory: `${outdir}.new/types` });
  const metafiles = built.map(({ metafile }) => metafile);
  if (flags.into === undefined) {
    const entries = { library: publicEntries.store, command: main, threads: threads.entryPoints };
    await writeStorePackage({ bundle: `${outdir}.new`, metafiles, options: storeScript, entries });
  }
  const bundled = listBundledLibraries({
    metafiles,
    copiedPaths: [...Object.values(typeLibraries), descriptionsSource],
    root,
  });
  writeFileSync(`${outdir}.new/sbom.cdx.json`, formatBillOfMaterials(bundled, root));
  writeFileSync(`${outdir}.new/LICENSES.txt`, formatLicenses(bundled, root));
}
rmSync(outdir, { recursive: true, force: true });
renameSync(`${outdir}.new`, outdir);

/** Returns true if the machine process named `process` runs a component that is loaded from the module `path`. */
function isComponentOf(process, path) {
  return machineCatalog.entries.some(
    ({ kind, group, summary, load }) =>
      String(load).includes(path) && process === (group ?? (summary === undefined ? 'supervisor' : kind)),
  );
}

/**
 * Returns an esbuild plugin that omits the lazily loaded components and commands from a script, except those whose path
 * `isNeeded` accepts.
 */
function onlyImports(isNeeded) {
  return {
    name: 'only-imports',
    setup({ onResolve, onLoad }) {
      onResolve({ filter: lazyPath }, ({ path, kind, importer }) => {
        const isLazy = kind === 'dynamic-import' && lazyImporters.includes(importer);
        return isLazy && !isNeeded(path) ? { path, namespace: 'left-out' } : undefined;
      });
      onLoad({ filter: /./, namespace: 'left-out' }, ({ path }) => ({
        contents: `throw new Error('${path} is not part of this script');`,
      }));
    },
  };
}
